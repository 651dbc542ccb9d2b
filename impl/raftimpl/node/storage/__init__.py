"""The data directory: write-ahead log and snapshots."""
