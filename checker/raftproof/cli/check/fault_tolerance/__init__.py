"""`raftproof fault-tolerance`. Read `command` first; `scenario` parses the options that describe a fault."""
