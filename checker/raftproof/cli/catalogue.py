"""The list of commands.

The list names modules instead of importing them. Some commands need numba or Z3, which a server must not load, and
which would delay every other command and the help.
"""

from collections.abc import Callable
from importlib import import_module
from typing import NamedTuple


class Command(NamedTuple):
    """A command of the program."""

    name: str
    """One word, or the name of a group and a word."""
    function: str
    """MODULE.FUNCTION in `raftproof.cli`."""
    summary: str

    def load(self) -> Callable[..., int]:
        module, _, name = self.function.rpartition(".")
        function: Callable[..., int] = getattr(import_module(f"raftproof.cli.{module}"), name)
        return function


USES = {
    "Start here": (
        Command("demo", "demo.demo", "Check, prove and judge, in under a minute"),
        Command("docs", "docs.docs", "Print the documentation"),
    ),
    "Check Raft, or your changes to its rules": (
        Command("check", "check.command.check", "Explore every behaviour of small clusters"),
        Command("simulate", "simulate.simulate", "Check random behaviours of a large cluster"),
        Command("explorer", "explorer.command.explorer", "Step through a cluster, or a saved file, in the browser"),
        Command("replay", "replay.command.replay", "Execute a saved counterexample again"),
        Command("mutants", "mutants.command.mutants", "Check that the checker finds known bugs"),
        Command(
            "fault-tolerance", "fault_tolerance.command.fault_tolerance", "Ask if writes survive cut links or failures"
        ),
    ),
    "Prove Raft for clusters of every size": (
        Command("prove", "prove.command.prove", "Prove the specification and the code safe"),
        Command(
            "prove quorum",
            "prove_quorum.command.prove_quorum",
            "Prove your quorums, or which failures your zones survive",
        ),
        Command("spec", "spec.spec", "Print the specification as text or TLA+"),
    ),
    "Judge another implementation": (
        Command(
            "judge history", "judge.history.history", "Check that clients saw a linearizable or serializable store"
        ),
        Command("judge trace", "judge.trace.trace", "Check the recorded steps of a cluster against the specification"),
        Command("judge adapter", "judge.adapter.adapter", "Drive an implementation through faults, and list its bugs"),
        Command("new adapter", "new.adapter", "Write an adapter project for your library"),
        Command("judge lab", "judge.threads.lab", "Find the bugs in a solution of the MIT 6.824 / 6.5840 lab"),
        Command("judge threads", "judge.threads.threads", "Find the races in any Go Raft with goroutines and locks"),
    ),
    "Run a key-value store with etcd's API": (
        Command("cluster", "cluster.command.cluster", "Run a cluster on this machine"),
        Command("serve", "serve.serve", "Run one server of a cluster"),
        Command("snapshot status", "snapshot.command.status", "Verify a backup"),
        Command("snapshot restore", "snapshot.command.restore", "Create a server of a new cluster from a backup"),
        Command(
            "data inspect", "data.command.inspect", "Find the damage in data directories, and tell what would be lost"
        ),
        Command(
            "data salvage", "data.command.salvage", "Copy the usable data of a damaged directory, for a new cluster"
        ),
        Command("torture", "torture.command.torture", "Run clusters under faults, and judge their behaviour"),
    ),
}
"""The commands, under the headings of the help."""

COMMANDS = {command.name: command for commands in USES.values() for command in commands}

GROUPS = {
    "judge": """Judge another implementation: does its behaviour follow Raft?

    Choose the command by what you have. For the requests and responses of clients, as Jepsen records them, use history.
    For a log of the servers' steps, use trace. For the code itself, write a small adapter and use adapter. For Go
    code with goroutines and sleeps, use threads; for a solution of the MIT Raft lab, use lab, which needs no adapter.

    Exit codes:
      0  accept: everything that was read is allowed
      1  reject: the report has the first impossible event, and the rule that it breaks
      2  invalid options, or an unreadable file
      3  inconclusive: a limit was reached, or the recording has too little data
      5  deviates: some steps are not in the specification, but no property is violated
    """,
    "new": "Write a new project.",
    "snapshot": """Verify a backup, or begin a new cluster with it.

    To take a backup of a running cluster, use `etcdctl snapshot save FILE`.
    """,
    "data": """Inspect the data directories of stopped servers, or salvage a damaged one.

    Both commands work for `raftproof serve` and for nodes of the library. Neither changes the directory that it reads.
    """,
}
"""The help of each group of commands, in the form of a command's docstring."""

OTHER_WORDS = {
    "explore": "explorer",
    "failures": "fault-tolerance",
    "history": "judge history",
    "trace": "judge trace",
    "adapter": "judge adapter",
    "lab": "judge lab",
    "threads": "judge threads",
    "restore": "snapshot restore",
    "inspect": "data inspect",
    "salvage": "data salvage",
    "repair": "data salvage",
    "init": "new adapter",
    "run": "cluster",
    "verify": "check",
    "version": "--version",
    "quorum": "prove quorum",
}
"""Words that users may try as commands, and the command to suggest for each."""


def commands_in(group: str) -> list[Command]:
    return [command for name, command in COMMANDS.items() if name.startswith(f"{group} ")]
