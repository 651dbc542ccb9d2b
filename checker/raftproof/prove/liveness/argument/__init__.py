"""The lemmas that lead from the laws and the assumptions to liveness. `logic` checks them; they need no trust.

- `invariants`: facts about all runs.
- `votes`: a fair round of votes succeeds. `election`: an undisturbed candidate has such rounds.
- `learners`: no learner deposes the winner with a newer term.
- `leadership`: the winner leads forever, or resigns. `stability`: so some leader lasts.
- `replication`: its members catch up. `commits`: they commit its log.
- `requests`: writes and reads are answered.
- `numbers`: all numbers in messages are within the limit of the driver's filter.
- `tolerance`: the corollary for fixed members.
"""
