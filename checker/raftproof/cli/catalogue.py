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

    @property
    def needs_unix(self) -> bool:
        """Whether the command uses the server or the runtime for Go, neither of which works on Windows."""
        return self.function.startswith(("serve.", "judge.threads."))

    def load(self) -> Callable[..., int]:
        module, _, name = self.function.rpartition(".")
        function: Callable[..., int] = getattr(import_module(f"raftproof.cli.{module}"), name)
        return function


USES = {
    "Start here": (
        Command("demo", "demo.demo", "Try the check, prove and judge commands in under a minute"),
        Command("docs", "docs.docs", "Print or search the documentation"),
    ),
    "Check Raft, your changes to its rules, or your own model": (
        Command("check", "check.command.check", "Explore every behaviour of small clusters"),
        Command("simulate", "check.simulate.simulate", "Check random behaviours of a large cluster"),
        Command("explorer", "check.explorer.command.explorer", "Step through a new or saved run in the browser"),
        Command("replay", "check.replay.replay", "Run a saved counterexample again"),
        Command("mutants", "check.mutants.mutants", "Confirm that the model checker finds known Raft bugs"),
        Command(
            "fault-tolerance",
            "check.fault_tolerance.command.fault_tolerance",
            "See whether writes continue when links or servers fail",
        ),
    ),
    "Prove Raft for clusters of every size": (
        Command("prove", "prove.command.prove", "Prove with Z3 that our Raft is safe and live"),
        Command(
            "prove quorum", "prove.quorum.command.prove_quorum", "Find out which failures your deployment survives"
        ),
        Command("spec", "prove.spec.spec", "Print the specification as text or TLA+"),
    ),
    "Judge another implementation": (
        Command("judge history", "judge.history.history", "Check a client history, such as Jepsen's, for anomalies"),
        Command("judge trace", "judge.trace.trace", "Check a log of servers' steps against the specification"),
        Command("judge adapter", "judge.adapter.adapter", "Drive a Raft library through faults, and list its bugs"),
        Command("new adapter", "judge.new_adapter.adapter", "Create an adapter project for your Raft library"),
        Command("judge lab", "judge.threads.lab", "Find bugs in a solution to the MIT 6.824 / 6.5840 lab"),
        Command("judge threads", "judge.threads.threads", "Find races in a Go Raft that uses goroutines and locks"),
    ),
    "Run a key-value store with etcd's API": (
        Command("cluster", "serve.cluster.cluster", "Run an etcd-compatible cluster on this machine"),
        Command("serve", "serve.command.serve", "Run one server of a cluster"),
        Command("snapshot status", "serve.snapshot.status", "Verify a backup"),
        Command("snapshot restore", "serve.snapshot.restore", "Create a new cluster's data directory from a backup"),
        Command("data inspect", "serve.data.inspect", "Find damage in data directories, and show what is lost"),
        Command("data salvage", "serve.data.salvage", "Copy the usable data out of a damaged data directory"),
        Command("torture", "serve.torture.torture", "Run our servers under faults, and check their behaviour"),
    ),
}
"""The commands, under the headings of the help."""

COMMANDS = {command.name: command for commands in USES.values() for command in commands}

EVERYDAY_COMMANDS = (
    "demo",
    "check",
    "explorer",
    "prove",
    "prove quorum",
    "judge history",
    "judge adapter",
    "judge lab",
    "cluster",
    "docs",
)
"""The commands that `raftproof -h` describes. It only names the others."""

EVERYDAY_OPTIONS = {
    "check": "--servers --terms --writes --crashes --mutant --property --save --verbose",
    "simulate": "--servers --steps --seed --rules --max-seconds --save --verbose",
    "explorer": "--servers --rules --mutant --html --port",
    "mutants": "--list --rules --save",
    "fault-tolerance": "--servers --cut --down --pre-vote --picture",
    "prove": "--list --rules --mutant --workers --json",
    "prove quorum": "--servers --zones --survive --down --replace",
    "judge history": "--model --picture --max-seconds",
    "judge trace": "--format --allow --strict",
    "judge adapter": "--fail-fast --effort --servers --seed --save",
    "judge lab": "--part --fail-fast --effort --seed --save",
    "judge threads": "--fail-fast --effort --servers --seed --save",
    "serve": "--name --data-dir --listen-client-urls --listen-peer-urls --initial-cluster",
    "snapshot restore": "--name --data-dir --initial-cluster",
    "torture": "--servers --simulated --seconds --seed --runs",
}
"""The options that `raftproof COMMAND -h` shows. A command that is missing here has so few that it shows them all."""

GROUPS = {
    "judge": """Find out whether another implementation behaves like Raft.

    To check a recording, use `history` for clients' requests and responses, as Jepsen records them, or `trace` for a
    log of the servers' steps. To test the code itself, use `adapter` with a small wrapper around your library,
    `threads` for Go code with goroutines and sleeps, or `lab` for a solution to the MIT Raft lab.

    Exit codes:
      0  accept: every checked event is allowed
      1  reject: the report shows the first impossible event, and the requirement that it breaks
      2  invalid options, or an unreadable file
      3  inconclusive: a limit was reached, or the recording contains too little data
      5  deviates: the specification forbids some steps, but no property is violated
    """,
    "new": "Create a new project from a template.",
    "snapshot": """Verify a backup, or start a new cluster from it.

    To take a backup of a running cluster, use `etcdctl snapshot save FILE`.
    """,
    "data": """Inspect the data directories of stopped servers, or salvage a damaged one.

    A directory can come from `raftproof serve` or from your own program that uses `raftimpl.node`. These commands never
    change the directory that they read.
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
