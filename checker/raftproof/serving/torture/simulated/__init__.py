"""A cluster in one process, in virtual time. The same seed gives the same run, byte for byte.

Read `cluster` first. The servers run their real code. Four things below it are replaced: the event loop
(`virtual_time`), `threads`, the system calls for files (`file_system`, `disk`), and TCP (`network`). `server` joins
these into a machine, and `cluster` supervises the machines; `base_cluster` is the part that is independent of etcd.
Each seed draws its own `limits`. `faults`, `operators` and a `foreign_server` disturb the servers. `watches`,
`abandoned_writes` and `disasters` are checks that need access to the simulated machines. `nodes` is a cluster of
library nodes, without the etcd API.

To keep runs reproducible, every random choice uses a `Random` that derives from the seed.
"""
