"""Real server processes on this machine.

The `cluster` has `proxies` between its servers and a `disk` for each, suffers `faults`, and is reached through the JSON
`gateway`. `raftproof.launcher` starts a cluster without faults.
"""
