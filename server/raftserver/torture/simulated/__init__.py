"""A cluster in one process, in virtual time. The same seed gives the same run, byte for byte.

Read `etcd_cluster` first. The servers run their real code. Four things below it are replaced: the event loop
(`virtual_time`), `threads`, the system calls for files (`power_loss_filesystem`, `slow_failing_disk`), and TCP
(`network`). `etcd_host` joins these into a machine, and `etcd_cluster` supervises the machines; `base_cluster` is the
part that is independent of etcd. Each seed draws its own `limits`. `faults`, `admin_operations` and a `foreign_server`
disturb the servers. `watch_checks`, `abandoned_writes` and `restore_checks` are checks that need access to the
simulated machines. `library_cluster` is a cluster of library nodes, without the etcd API.

To keep runs reproducible, every random choice uses a `Random` that derives from the seed.
"""
