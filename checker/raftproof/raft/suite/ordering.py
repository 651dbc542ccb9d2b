"""Orders the suite for changed rules, so that the explorations which execute these rules come first.

Some rules run only with a feature such as PreVote or snapshots, and most explorations leave that feature out. The order
changes no verdict: it only brings a violation to light sooner.
"""

import re
from collections.abc import Sequence

from raftimpl.core.raft import Raft
from raftimpl.timers import Timers, timers_of
from raftproof.raft.coverage.source import options_leading_to
from raftproof.raft.liveness.changed_rules import Overrides
from raftproof.raft.liveness.recovery import RECOVERY
from raftproof.raft.suite.explorations import Exploration

FEATURES = ("changes", "joint", "pre_vote", "transfers", "quorum_timeouts", "compactions", "reads", "forwarding")
"""The bounds without which some rules never run."""


def changed_rules_first(suite: Sequence[Exploration], rules: type[Raft]) -> list[Exploration]:
    """Return the explorations that can execute a changed rule, and then the others. Both keep their order."""
    overridden = [name for name in Overrides(rules(3), Raft(3)).names if name != "timers"]
    needs = [features_for(name) for name in overridden]

    def comes_first(exploration: Exploration) -> bool:
        if timers_of(rules) is not Timers and RECOVERY in exploration.also:
            return True
        has_features = any(all(getattr(exploration.bounds, feature) for feature in need) for need in needs)
        return has_features and not exploration.seeds

    return sorted(suite, key=lambda exploration: not comes_first(exploration))


def features_for(rule: str) -> list[str]:
    """Return the features that a rule needs, judging by its name. Most rules need none."""
    options = [option.replace("-", "_") for option in re.findall(r"--([a-z-]+)", options_leading_to(rule))]
    return [option for option in options if option in FEATURES]
