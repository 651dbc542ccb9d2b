"""Real server processes on this machine.

`launcher` starts a plain cluster. `cluster` is the one for torture: it has `proxies` between its servers and a `disk`
for each, suffers `faults`, and is reached through the JSON `gateway`.
"""
