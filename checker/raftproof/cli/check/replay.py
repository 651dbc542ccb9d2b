"""`raftproof replay`: execute a saved counterexample again."""

from pathlib import Path

import typer

from raftproof.checking.raft.stages.deviations import is_deviation
from raftproof.checking.report import counterexample_file
from raftproof.checking.report.commands.replay import replay_text
from raftproof.cli import options as o
from raftproof.cli.exit_codes import exit_code
from raftproof.common.verdict import Conclusion
from raftproof.common.wording import printable


def replay(
    file: Path = o.argument("FILE", "A JSON file that `check`, `simulate` or `mutants` wrote with --save."),
    rules: str | None = o.RULES,
) -> int:
    """Run a saved counterexample again, for example to see whether a change has fixed the bug.

    If a `judge` command saved the file, use that command's --replay option instead, because the replay needs the
    program under test.

    Exit codes:
      0  the saved behaviour no longer violates the property
      1  the saved behaviour still violates the property
      2  invalid file
      3  inconclusive: the saved behaviour is no longer possible
      5  deviates: the saved behaviour still deviates from the specification

    Examples:
      raftproof replay found/count-old-votes-election-safety.json
      raftproof replay found/my-rules-myraft-election-safety.json --rules my_rules:MyRaft
    """
    saved = counterexample_file.load(file)
    replayed = counterexample_file.replay(saved, rules)
    conclusion = conclusion_of(saved, replayed)
    code = exit_code(conclusion)
    typer.echo(replay_text(file, rules, saved, replayed, conclusion))
    return code


def conclusion_of(saved: counterexample_file.Recorded, replayed: counterexample_file.Replayed) -> Conclusion:
    claim = f"the saved behaviour does not violate {saved.property}"
    if replayed.impossible is not None:
        event = saved.events[replayed.impossible - 1]
        reason = f"event {replayed.impossible} of {len(saved.events)} ({printable(event.text)}) is no longer possible"
        return Conclusion(claim, "not violated", (reason,))
    if replayed.violated is None:
        return Conclusion(claim, "not violated")
    return Conclusion(claim, "deviates" if is_deviation(replayed.found) else "violated")
