"""How soon does a cluster commit writes again while a fault lasts? The real timers run together with the real core.

- `faults`: what can stay broken: servers, links, and processes that pause.
- `cluster`: one tick of a cluster under such a fault. The random timeouts are its only choices.
- `sampling`: random runs, for any number of servers.
- `chain`: the Markov chain of all runs, for up to three servers.
- `survey`: the faults that are tried from a state, and the limit on the expected recovery time.

`raftproof.raft.properties.recovery` asks the question in the states of an exploration.
"""
