"""Test a state machine of your own in a simulated cluster of real nodes: `torture_machine`.

Read `api` first. `cluster` runs the nodes, their clients and the faults. `replica_checker` compares all copies of the
machine, which `dump` reads by reflection. `on_disk` adds files and crashes for a disk-based machine.
`subprocess_replay` repeats the commands in another process. `state_hash` checks the hash that real nodes compare.
`shrinking` reduces the commands of a failure, and `strategies` draws and simplifies commands with Hypothesis.
"""

from raftserver.torture.state_machine.api import MachineResult, torture_machine

__all__ = ["MachineResult", "torture_machine"]
