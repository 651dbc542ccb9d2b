"""Real servers on simulated machines. Only the event loop, the system calls for files, and TCP are replaced."""
