"""Explore every behaviour of another Raft library, through its adapter: `raftproof check --adapter`.

A library cannot be copied or compared from outside. So the adapter runs one server from an empty disk through a
*history* of inputs, and returns a hash of its whole state. All histories with the same hash are one state, and each
input is asked once for each state. The engines then combine the servers' steps without the library. DeMeter has this
division into local and global exploration (Guo et al., "Practical software model checking via dynamic interface
reduction", SOSP 2011).

- `library`: the states of the library's servers, and the requests that find them. `views` has their visible parts.
- `audit`: tests the assumption on which HOLDS rests, that equal hashes have equal futures.
- `dumps`: the fields in which states differ, for reports.
- `process`: a server as a process of the model, with its steps judged. `system` adds bounds, symmetry and properties.
- `capabilities`: the part of some bounds, or of the suite, that an adapter can follow.
- `api`: one exploration, and the replay of its counterexample in lockstep.
"""
