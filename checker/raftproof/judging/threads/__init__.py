"""Judges a Go Raft that uses goroutines, locks and sleeps, in a deterministic runtime, with no step-wise adapter.

The Go code in go/simulation only executes and records a run. These modules do everything else:

- `schedules`, `generator`: the faults of a run.
- `program`, `events`: execute a run, and read its event log.
- `monitor`: the properties. They use only the library's interface, so guessing its fields wrongly cannot cause a
  rejection.
- `steps`, `shown_steps`: convert the event log into specification steps, and select the steps to report.
- `shrinking`, `reproductions`: turn a violation into a finding.
- `suite`, `verdict`, `api`: run many seeds, and produce the verdict.
- `goruntime`: the deterministic Go runtime, which knows nothing of Raft.
- `lab`: the front end for solutions of the MIT 6.824 / 6.5840 Raft lab.
"""
