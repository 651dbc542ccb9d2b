"""Schedulers, which choose the events that happen in a cluster.

- `events`: single events at random, in phases with different faults.
- `macro_steps`: high-level test steps, such as "elect 2 with the vote of 3". `random_steps` plays them at random.
- `scripted`: hand-written schedules. `figure_8`, `membership` and `pending_writes` contain the scripts that the suite
  runs.
- `probes`: short scripts that hold each kind of request across each kind of change, so that rare duties fall due.
- `ticks`: random faults while the library's own timers run.

`swarm` draws the features and the inputs of a random run, and `novelty` picks events that earlier runs have not tried.
"""
