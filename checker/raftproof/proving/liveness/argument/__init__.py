"""Derives liveness from the step lemmas and the assumptions. `logic` checks these lemmas, so they need not be trusted.

Read `votes` first, which is a short example of the method.

- `invariants`: facts about all runs.
- `votes`: a fair round of votes succeeds. `election`: an undisturbed candidate has such rounds.
- `learners`: no learner deposes the winner with a newer term.
- `leadership`: the winner leads forever, or resigns. `stability`: some leader therefore stays in office.
- `replication`: that leader's members catch up. `commits`: the members commit the leader's log.
- `requests`: writes and reads are answered.
- `numbers`: all numbers in messages are within the limit of the driver's filter.
- `tolerance`: the corollary for fixed members.
"""
