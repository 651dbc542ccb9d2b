"""Judge other implementations in lockstep: raftproof chooses every event and judges the steps that follow.

From the outside in:

- `api`: `judge_lockstep` and `replay_lockstep`, and their report. `findings` shrinks and lists rejections.
- `driver`: divides the requests into runs. Each has random events from the `scheduler`, and ends with a `recovery`.
- `run`: one cluster. It sends each event to the adapter, and each step of the response to the trace validator.
  `sent_messages` is its network, `activity` counts its elections and commits, `descriptions` puts events into words.
- `schedules` replays, shrinks and saves the events of a run; `harm_search` continues runs that differ.
- `protocol` has the requests and responses, `adapter` the child process that answers them.
- `reference_adapter` is the adapter of our own implementation; `adapter_check` tests a new one.
"""
