"""The data directory: write-ahead log and snapshots.

Read `data_dir` first, which combines the `wal`, the `snapshots` and the `commit_file`. `inspection` and
`log_reconstruction` read a damaged directory, and `new_directory` creates a directory from a backup or from salvaged
data.
"""
