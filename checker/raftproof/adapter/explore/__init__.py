"""Explore every behaviour of small clusters of another Raft library, through its adapter.

A library cannot be copied or compared from outside. So the adapter runs one server from an empty disk through a
sequence of inputs, and returns a hash of its whole state. All sequences with the same hash are one state, and each
input is asked once for each state. The engines then combine the servers' steps without the library. DeMeter has this
division into local and global exploration (Guo et al., "Practical software model checking via dynamic interface
reduction", SOSP 2011).

- `library`: the states of the library's servers, and the requests that find them. `views` has their visible parts.
- `audit`: tests the assumption on which a complete exploration rests, that equal hashes have equal futures.
- `dumps`: the fields in which states differ, for reports.
- `process`: a server as a process of the model, with its steps judged. `system` adds bounds, symmetry and properties.
- `bounds`: the part of some bounds that an adapter can follow.
- `search`: one exploration. `behaviours` turns its counterexamples and other behaviours into schedules.
"""
