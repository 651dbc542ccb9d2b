"""Real server processes on this machine.

Read `cluster` first. A cluster has `proxies` between its servers and a `disk` for each, is subjected to `faults`, and
is reached through the JSON gateway (`gateway_client`). `raftserver.launcher` starts a cluster without faults.
"""
