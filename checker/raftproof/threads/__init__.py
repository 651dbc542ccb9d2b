"""Judges a Go Raft with goroutines, locks and sleeps, in the deterministic runtime. It needs no adapter's steps.

Go only executes and records (go/simulation). All else is here:

- `schedules`, `generator`: the faults of a run.
- `program`, `events`: a run, and its record.
- `monitor`: the properties. They need only the library's interface, so a wrong guess about its fields rejects nothing.
- `moments`, `timeline`: the record as steps of the specification, and those that a reader needs.
- `shrinking`, `reproductions`: from a violation to a finding.
- `suite`, `verdict`, `api`: many runs, and the answer.
- `goruntime`: the deterministic Go runtime, which knows nothing of Raft.
- `lab`: the front end for solutions of the MIT 6.824 / 6.5840 Raft lab.
"""
