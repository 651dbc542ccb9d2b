"""The default settings of a real server. The checker's forecasts of recovery times assume them too."""

ELECTION_TIMEOUT_S = 1.0
"""The shortest election timeout, as in etcd."""

APPEND_ENTRIES = 128
"""The maximum number of entries in one AppendEntries message."""
