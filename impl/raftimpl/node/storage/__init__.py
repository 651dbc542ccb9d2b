"""The data folder: write-ahead log and snapshots."""
