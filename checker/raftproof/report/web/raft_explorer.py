"""The explorer of the Raft model, which understands conditions in words, such as "s1 is leader"."""

import re
from typing import Any

from raftimpl.core import types as core
from raftproof.errors import UsageError
from raftproof.model import Property, always
from raftproof.model.properties import RAISED
from raftproof.raft import Bounds, raft_properties, raft_system
from raftproof.raft.properties import property_named
from raftproof.raft.properties.views import leadership
from raftproof.raft.rules import variant_named
from raftproof.report.narration.raft import RaftNarrator
from raftproof.report.web.system_explorer import Explorer

PHRASES = {
    r"(?:the )?log of (s?\d+) is longer than (?:that of )?(s?\d+)(?:['\u2019]s)?": r"\1.last > \2.last",
    r"(?:the )?log of (s?\d+) is shorter than (?:that of )?(s?\d+)(?:['\u2019]s)?": r"\1.last < \2.last",
    r"(s?\d+) is (?:an? |the )?(leader|follower|candidate|pre-candidate)": r"\1.role == \2",
    r"(s?\d+) is in term (\d+)": r"\1.term == \2",
    r"(s?\d+) votes for (s?\d+)": r"\1.vote == \2",
    r"(s?\d+) commits entry (\d+)": r"\1.commit >= \2",
    r"two leaders": "two leaders in one term",
}
"""Conditions in words, and their comparisons or their full names."""

# `leadership` is None, or begins with the term that a server leads.
LEADER_GOALS = (
    always("two leaders in one term", lambda a, b: not (a and b and a[0] == b[0]), "pair", view=leadership),
    always("an old leader beside a new one", lambda a, b: not (a and b and a[0] < b[0]), "pair", view=leadership),
)


class ClusterExplorer(Explorer):
    """Understands conditions about the servers of any Raft."""

    def suggestions(self) -> list[str]:
        first, *others = self.names
        second = others[0] if others else first
        examples = [f"log of {second} is longer than {first}'s", f"{second} is leader and {first}.commit >= 1"]
        return [*super().suggestions(), *examples]

    def comparison(self, phrase: str) -> str:
        for pattern, template in PHRASES.items():
            match = re.fullmatch(pattern, phrase.lower())
            if match:
                return match.expand(template)
        return phrase

    def check_value(self, field: str, value: Any) -> None:
        known = self.narrator.values(self.semantics.initial().processes[0])
        if field not in known:
            raise UsageError(f"unknown field {field!r}: expected {', '.join(known)}")
        if value is None:
            return
        words = {"role": [role.value for role in core.Role], "vote": [*self.names, "None"]}.get(field)
        if words and str(value) not in words:
            raise UsageError(f"invalid {field} {value!r}: expected {', '.join(words)}")
        if not words and not isinstance(value, int):
            raise UsageError(f"invalid {field} {value!r}: expected a number")


class RaftExplorer(ClusterExplorer):
    """The cluster within some bounds. `variant` names its rules; `focus` is the property to report first."""

    title = "Explore a cluster"

    def __init__(self, bounds: Bounds, variant: str | None = None, focus: str | None = None) -> None:
        rules = variant_named(variant)
        properties = [each for each in raft_properties(bounds, rules) if each.name != focus]
        if focus and focus != RAISED:
            properties.insert(0, property_named(focus, bounds, rules))
        super().__init__(raft_system(bounds, rules), properties, RaftNarrator(bounds, variant, properties))

    def goals(self) -> dict[str, Property]:
        return {goal.name: goal for goal in LEADER_GOALS} | super().goals()
