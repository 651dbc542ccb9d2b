"""Test clusters of complete servers under faults, as Jepsen does.

`raftproof check` finds bugs in the core of Raft. This package finds bugs around it: in storage, restarts, membership,
leases and watches. Read `runs` first. In a run,

1. `nemesis` draws a schedule of faults from a seed,
2. the faults are injected into a cluster, which runs in virtual time (`etcd`) or as real processes (`processes`),
3. meanwhile the clients of `workload` send `requests`, and record a history,
4. the faults end, and `checks` judges the history, the servers' trace and their stores.

A simulated run then continues with `library`, for the parts of a node that the servers do not use.

With a design, `promises` says which faults are left out, and which servers must make progress alone.
`series` repeats this with further seeds. `mutants` defines broken servers, which show that the checks find bugs.
`state_machine` runs a state machine of your own. Like `etcd` and `library`, it builds on the machines in `simulated`,
and reports `violations`.

Every run has these checks:

- history: the responses are linearizable, with correct revisions.
- trace: the specification allows every step of every server.
- acknowledged writes: each write is present at the end, at its revision.
- repeated writes: no request takes effect twice.
- reads of the past: each read, even a serializable one, matches its revision.
- liveness: after the last fault, every server can write within 10 virtual seconds, or a real minute.
- lasting cuts: writes resume while links stay cut.
- leases: leases that are not renewed expire.
- stores: all servers end with equal data.
- servers: no server stops with an error that the faults do not explain.
- damaged logs, only for real processes: a server repairs a torn tail, and refuses to start with a damaged byte.

Simulated runs add these:

- catch-up: all members catch up while a client keeps writing.
- abandoned writes: a timed-out or cancelled write takes no effect after a later read at its server.
- watches: a watch receives every event, with etcd's guarantees.
- members: listed voters and acknowledged changes are committed; new voters are promoted.
- restarts: a server restarts with at least its earlier revision, unless it lost power.
- majorities: each majority of the listed voters can write alone, and has every acknowledged write.
- lost leaders: the cluster survives two leader failures during a membership change.
- lost majority: a single voter gives no stale backup, and has all writes after `--force-new-cluster`.
- empty directories: servers that lost their disks do not start if their `--initial-cluster` names a survivor.
- backups: each backup contains all earlier writes.
- replicas: all nodes apply the same commands, and their own comparison raises no alarm.
- calls, open files: every call returns, and a stopped node closes its files.
- disks: every data directory opens after a final power failure.
- steps: the run ends within a million callbacks per server; otherwise it is inconclusive.
- progress: the library's majority serves requests during permanent faults.
- ledger: the library's responses are linearizable, and no command is applied twice or after a refusal, even if it is
  retried after the nodes have forgotten its request id.
- repairs: each interrupted operation can be completed, and no node starts from an unfinished one.
- damage: a node with damaged files either refuses to start or has its whole log, term and vote.
- disputes: no healthy node is outvoted; every party to a dispute reports it, keeps serving and refuses backups;
  replacing the wrong members ends the alarms.

A simulated run injects these faults:

- Network: partitions in one or both directions; lost, duplicated, reordered and delayed messages; narrow links, broken
  connections and slow name lookups.
- Processes: one server or all are stopped, killed, paused, or lose power and with it any unsynced data. A crash can
  precede any system call, even during a restart.
- Disks: slow, hanging and full disks, failed fsyncs and other system calls, flipped bits, slow snapshot restores, and
  exhausted file descriptors.
- Clocks: a clock runs at double or half speed, or jumps by up to 3 s.
- Membership: operators add, promote, move, replace and remove members concurrently, transfer the leadership, and save
  backups. Servers crash during a change or miss several, and a server of another cluster takes a member's address.

The library's nodes also suffer slow and failing state machines, deleted files, outdated disks, bursts of requests,
invalid messages, damaged state, and permanent faults of a minority. Forced starts, salvages, restores and moves are
interrupted at random writes.

In a run of real processes, a fault occurs every two seconds. Servers are killed, paused and replaced, the leadership is
transferred, and proxies cut or slow down the links. A killed server's log may get a torn tail, which the server must
repair, or a damaged byte, which must prevent its start. Full disks are included if the command is allowed to mount a
file system.
"""
