"""The subsumption search: an exact search for safety on a duplicating network, where merging may cause false alarms.

A duplicating network never removes a message, so a state with more messages can do all that one with fewer can. Of
these three networks with the same process states, the first is subsumed by the second, and need not be explored:

    {vote}      {vote, append}      {vote, reject}

No property reads the network, so the verdicts are those of a full search (Abdulla and others, "General decidability
theorems for infinite-state systems", LICS 1996). docs/design/exploration.md explains why the search is sound.

The search numbers its values as `raftproof.checking.engine.abstraction` does, and uses the same terms.
Read `search` first.

- `search`: the engine.
- `relevance`: which messages count when two networks are compared.
- `outcomes`: executes and checks the steps of single processes.
"""
