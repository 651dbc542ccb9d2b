"""The proof that the Python core is live, for every cluster size. See docs/design/liveness.md.

- `views`: the numbers of a state, a message and a step that liveness depends on.
- `laws`: what one step does with them. `steps` proves this of the source code.
- `statements`: facts about every reachable state, above all that a suitable candidate exists. `derivations`
  proves them of the restricted `specification`.
- `behaviour`: an infinite run of a cluster. `assumptions`: its network, its timers and its operator.
- `argument`: the lemmas from these to liveness. `logic` checks them, and `theorems` runs everything.
"""
