"""`raftproof explorer`. Read `command` first; `pages` builds the first page for each kind of input."""
