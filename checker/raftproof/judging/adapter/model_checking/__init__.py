"""Explore every behaviour of small clusters of another Raft library, through its adapter.

A library's state cannot be copied or compared from outside. Instead, the adapter starts one server with an empty disk,
gives it a sequence of inputs, and returns a hash of the server's whole state. Sequences with the same hash count as one
state, and each input is tried once per state. The engines then combine the servers' steps without calling the library.
This division into local and global exploration follows DeMeter (Guo et al., "Practical software model checking via
dynamic interface reduction", SOSP 2011).

- `api` and `result`: `check_adapter`, which `raftproof check --adapter` calls, and its result.
- `library`: the states of the library's servers, and the requests that find them. `views` extracts their visible parts.
- `audit`: tests that states with equal hashes behave alike, which a complete exploration assumes.
- `dumps`: the fields in which states differ, for reports.
- `process`: wraps a server as a model process, and judges its steps. `system` adds bounds, symmetry and properties.
- `bounds`: chooses the explorations, and restricts them to what an adapter supports.
- `search`: runs one exploration. `behaviours` turns its counterexamples into schedules.
"""
