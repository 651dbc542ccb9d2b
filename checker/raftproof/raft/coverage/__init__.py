"""How much of Raft a check has seen.

- `source`: the rules and branches of the core that ran.
- `situations`: the inputs that each role got, the pairs of `features` that met, and the sizes that committed a write.
- `tours`: long behaviours that reach the rare situations.
"""
