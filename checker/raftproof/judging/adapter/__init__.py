"""Test another Raft library, and list its bugs: `raftproof judge adapter`.

The judge controls the library through an *adapter*, a small program that executes one event per request. Read `api`
first, and then `cluster`, which sends each event to the adapter and has the resulting steps checked.

Choosing what happens:

- `suite` runs all tests within one budget. Before them, `self_check` tests the adapter itself.
- `schedules` contains the scripted runs and the short reigns, `sweep` tries each fault at each step, and `tapes`
  generates the other random runs.
- `network` and `clocks` decide which deliveries and clock ticks are allowed.

Judging what has happened:

- `duties` checks that each server does what it must, and `liveness` checks that the cluster makes progress.
- `reproductions` shrinks and explains failed runs, with the help of `replay`, `schedule_labels` and
  `assertion_helpers`.
- `baseline` recognises known findings, `coverage` lists what went untested, and `verdict` sums everything up.

Talking to an adapter:

- `protocol` defines the requests and responses, and `capabilities` asks which of them an adapter supports.
  `late_requests` notices an adapter that reports a receipt too early.
- `startup` starts an adapter, and `child_process` manages its child process.

`reference` is not part of the judge: it contains the adapters for our own Raft.
"""

import lazy_loader

# `__init__.pyi` lists the exported names, each of which is imported on first use.
__getattr__, __dir__, __all__ = lazy_loader.attach_stub(__name__, __file__)
