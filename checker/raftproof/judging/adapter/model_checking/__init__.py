"""`raftproof check --adapter`: explore every behaviour of small clusters of another Raft library.

A library's state cannot be copied or compared from outside. Instead, the adapter starts one server with an empty disk,
gives it a sequence of inputs, and returns a hash of the server's whole state. Sequences with the same hash count as one
state, and each input is tried once per state. The engines then combine the servers' steps without calling the library.
This division into local and global exploration follows DeMeter (Guo et al., "Practical software model checking via
dynamic interface reduction", SOSP 2011).

Read `api` first: it contains the entry point `check_adapter`, whose return type is in `result`.

- `supported_features` chooses the explorations, and restricts them to what an adapter supports.
- `search` runs one exploration, and `counterexamples` turns what it finds into schedules.
- `library_states` asks the adapter for steps and caches them. `reported_state` converts states to our own format.
- `process` wraps a server as a model process, and judges its steps. `system` adds bounds, symmetry and properties.
- `hash_audit` tests that states with equal hashes behave alike, which a complete exploration assumes.
- `state_dumps` names the fields in which two states differ, for reports.
"""
