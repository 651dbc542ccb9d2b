"""Test a state machine of your own in a simulated cluster of real nodes: `torture_machine`.

`cluster` runs the nodes, their clients and the faults. `ledger` compares all copies of the machine. `elsewhere` repeats
the commands in another process.
"""

from raftproof.torture.machines.api import MachineResult, torture_machine

__all__ = ["MachineResult", "torture_machine"]
