"""Test another Raft library, and list its bugs: `raftproof judge adapter`.

The judge controls the library through an *adapter*, a small program that executes one event per request. Read
`raftproof.judging.api.adapter` first, and then `cluster`, which sends each event to the adapter and has the resulting
steps checked.

Choosing what happens:

- `judge` gives the `searches` and the `suite` to the loop of `campaign`. Before them, `self_check` tests the adapter
  itself, with `self_check_scripts` and `self_check_diagnoses`.
- `schedules` has the building blocks of written runs, and `tapes` those of random runs.
- `support`, `network`, `clocks` and `lasting_faults` decide which events are possible.

Judging what has happened:

- `record` is the plain data of a run, and `checks` passes each step to the monitors and the duties.
  `interrupted_steps` finds what remains of a step that a crash has cut short.
- `duties` checks that each server does what it must, and `liveness` checks that the cluster makes progress.
- `reproductions` shrinks and explains failed runs, with the help of `replay`, `schedule_labels` and
  `assertion_helpers`.
- `baseline` recognises known findings, `coverage` lists what went untested, and `verdict` sums everything up in a
  `result`. `replay_verdict` does the same for one replayed schedule.

Talking to an adapter:

- `protocol` defines the requests and responses, and `capabilities` asks which of them an adapter supports.
  `responses` and `late_requests` notice an adapter whose steps do not fit a request.
- `startup` starts an adapter, and `child_process` manages its child process. `wrappers` attaches the contract.

`reference` is not part of the judge: it contains the adapters for our own Raft.
"""
