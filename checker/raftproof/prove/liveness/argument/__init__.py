"""The lemmas that lead from the laws and the assumptions to liveness. `logic` checks them; they need no trust.

- `invariants`: facts about all runs.
- `votes`: a fair round of votes succeeds. `election`: an undisturbed candidate has such rounds.
- `leadership`: the winner leads forever, or resigns. `stability`: so some leader lasts.
- `replication`: its members catch up. `commits`: they commit its log.
- `requests`: writes and reads are answered.
- `tolerance`: the corollary for fixed members.
"""
