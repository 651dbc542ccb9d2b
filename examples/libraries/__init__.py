"""Case studies: adapters that connect other Raft libraries to the judges. Read README.md first, then `cli`."""
