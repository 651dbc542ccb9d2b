"""The data folder: write-ahead log, snapshots and backups."""
