"""The description of a subclass of `Raft`."""

import dis
import re
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, fields
from functools import cached_property, lru_cache
from inspect import getmembers, isfunction
from typing import Any

from raftimpl.core.raft import Raft
from raftimpl.core.types import Apply, Configuration, ElectionTimeout, Role, ServerState
from raftimpl.description.idle_names import idle_names
from raftimpl.description.lineage import BaseClass, is_declared_design, is_ours, lineage_of
from raftimpl.description.omissions import WORK, served_in_trial, unserved_in_trial
from raftimpl.description.quorums import (
    COMMIT_RULES,
    FlexibleQuorums,
    flexible_quorums,
    quorums_with_options,
    trial_options,
    trial_rules,
    weighted_quorums,
)
from raftimpl.description.trial import TrialRun, classes_in_trial, keeps_members_outside_the_log
from raftimpl.design import own_field_names
from raftimpl.features import Feature, Refusals, omitted_by
from raftimpl.timed_design import TimedDesign
from raftimpl.timers import Timers, timers_of
from raftspec.properties import LIVENESS


@dataclass(frozen=True)
class Description:
    """The facts about a design: any subclass of `Raft`, or `Raft` itself. Get one from `describe`.

    Each fact is found when it is first needed, and then kept. Some facts take calls of the rules, which may be slow or
    never return, so a tool asks for them only where its limits apply. A pickled description leaves its facts behind.

    Attributes:
        origin: The class, or a function that imports it. A worker can run only a class that it can import.
        mutant: The name of the known bug that is planted in the class, if any.
        location: Where the user has said that the class is, such as "my_rules.py:MyRaft".
        is_permissive: Whether a proof takes the permissive specification, because the class does not refine Raft's.
    """

    origin: type[Raft] | Callable[[], type[Raft]]
    mutant: str | None = None
    location: str | None = None
    is_permissive: bool = False

    def __getstate__(self) -> dict[str, Any]:
        return {field.name: getattr(self, field.name) for field in fields(self)}

    # Names

    @cached_property
    def rules(self) -> type[Raft]:
        """The class, from which a tool creates the rules of a cluster."""
        return self.origin if isinstance(self.origin, type) else self.origin()

    @property
    def name(self) -> str | None:
        """The mutant and the location, as saved files state them. None if the design was given as a class."""
        return "+".join(filter(None, (self.mutant, self.location))) or None

    @property
    def title(self) -> str:
        """The name of the class."""
        return self.rules.__name__

    @property
    def public_name(self) -> str:
        """The name that servers compare and store. Unlike `location`, it does not change when the file moves."""
        is_namesake = self.title == Raft.__name__ and self.rules is not Raft
        return f"{self.rules.__module__}.{self.title}" if is_namesake else self.title

    @property
    def is_standard(self) -> bool:
        """Whether this is our own Raft, and the user has asked for nothing else."""
        return self.origin is Raft

    @property
    def is_user_defined(self) -> bool:
        """Whether the class contains a user's rules, unlike our own Raft and its mutants."""
        return self.location is not None or (self.mutant is None and not self.is_standard)

    # Trial runs

    @cached_property
    def trial_options(self) -> tuple[dict[str, bool], ...]:
        """Options for `for_trial` that cover both values of each bool parameter of the constructor."""
        return tuple(trial_options(self.rules))

    def for_trial(self, servers: int, options: Mapping[str, Any]) -> Raft:
        """Return the rules for a cluster of some size. Raises any error of the constructor."""
        return trial_rules(self.rules, servers, options)

    # Changed rules

    @cached_property
    def changed_rules(self) -> tuple[str, ...]:
        """The methods of our classes that the design overrides, apart from its constructor and from declarations."""
        base = next(cls for cls in self.rules.__mro__ if is_ours(cls))
        declarations = ("__init__", "configuration_after") if self._returns_no_configuration else ("__init__",)
        ours = {name: (rule, vars(Refusals).get(name, rule)) for name, rule in getmembers(base, isfunction)}
        return tuple(name for name in ours if name not in declarations and getattr(self.rules, name) not in ours[name])

    def changes(self, *rules: str) -> bool:
        """Return whether the design overrides one of these methods."""
        return not {*rules}.isdisjoint(self.changed_rules)

    @property
    def changes_nothing(self) -> bool:
        """Whether the class has all methods and timers of `Raft` itself."""
        is_same = all(getattr(self.rules, name) is method for name, method in getmembers(Raft, isfunction))
        return is_same and not (self.changes_timers or self.omits)

    @cached_property
    def lineage(self) -> tuple[BaseClass, ...]:
        """The class's main base class, then that of this base class, and so on, up to one of ours."""
        return tuple(lineage_of(self.rules))

    @property
    def is_declared(self) -> bool:
        """Whether the class says that it differs from Raft on purpose."""
        return is_declared_design(self.rules)

    @cached_property
    def warnings(self) -> tuple[str, ...]:
        """A sentence for each name in the class that is probably a misspelled override."""
        return tuple(idle_names(self.rules))

    @property
    def timers(self) -> type[Timers]:
        """The timing rules of the core: election timeouts, heartbeats and so on."""
        return timers_of(self.rules)

    @property
    def changes_timers(self) -> bool:
        return self.timers is not Timers

    # Additions

    @cached_property
    def own_fields(self) -> tuple[str, ...]:
        """The fields that a server's first state has beyond those of `ServerState`."""
        with suppress(Exception):  # the tool reports what is wrong with the rules
            return own_field_names(type(trial_rules(self.rules, 3, {}).start(0)), ServerState)
        return ()

    @property
    def durable_fields(self) -> tuple[str, ...]:
        return tuple(dict.fromkeys(getattr(self.rules, "durable_fields", ())))

    @property
    def messages(self) -> tuple[type, ...]:
        """The kinds of message that the design declares as its own."""
        return tuple(getattr(self.rules, "messages", ()))

    @property
    def is_timed(self) -> bool:
        """Whether the design has timers of its own."""
        return issubclass(self.rules, TimedDesign)

    @property
    def own_timers(self) -> tuple[str, ...]:
        return tuple(getattr(self.rules, "durations", ())) if self.is_timed else ()

    @cached_property
    def added_classes(self) -> tuple[type, ...]:
        """The classes that occur in a short trial run, and are not the core's.

        Rules may use a class only in a situation that the trial lacks, so a driver must still check what it executes.
        """
        return tuple(dict.fromkeys(classes_in_trial(self.rules)))

    # Quorums and members

    @cached_property
    def quorums(self) -> FlexibleQuorums | None:
        """The quorums of a design that commits with fewer voters than a majority; None for any other design."""
        return flexible_quorums(self.rules) if self.changes_commit_rules else None

    @property
    def changes_commit_rules(self) -> bool:
        """Whether the design counts the voters for a commit or a read in its own way."""
        return self.changes(*COMMIT_RULES)

    @cached_property
    def quorums_with_options(self) -> FlexibleQuorums | None:
        """Like `quorums`, for a claim about all options and states, in some of which the quorums may be smaller."""
        if not self.changes_commit_rules:
            return None
        return quorums_with_options(self.rules, self.trial_options, Feature.CHANGES in self.omits)

    @cached_property
    def weighted_quorums(self) -> dict[int, frozenset[frozenset[int]]] | None:
        """For each number of fixed voters, the sets that elect a leader, if it matters who is in them."""
        return weighted_quorums(self.rules) if self.changes("is_quorum") and self.keeps_initial_voters else None

    @cached_property
    def lets_timeouts_pass(self) -> bool:
        """Whether, on purpose, some voter of a new cluster does not campaign at its first election timeout."""
        with suppress(Exception):  # the tool reports what is wrong with the rules
            raft = self.for_trial(3, {})
            steps = (raft.step(raft.start(server), ElectionTimeout()) for server in range(3))
            return self.is_declared and any(step.state.role is Role.FOLLOWER for step in steps)
        return False

    @cached_property
    def has_own_members(self) -> bool:
        """Whether the members live outside the log, so that only the rule `configuration` knows them."""
        return self.changes("configuration") and keeps_members_outside_the_log(self.rules)

    @cached_property
    def has_witness(self) -> bool:
        """Whether, on purpose, some server of a short trial run applies none of the commands that another applies."""
        appliers = set()
        with suppress(Exception):  # the tool reports what is wrong with the rules
            run = TrialRun(trial_rules(self.rules, 3, {}))
            for server in range(3) if self.is_declared else ():
                for state, outputs in run.give(server, WORK * 2):
                    if any(isinstance(output, Apply) and output.entry.command for output in outputs):
                        appliers.add(state.id)
            return 0 < len(appliers) < 3
        return False

    @cached_property
    def keeps_initial_voters(self) -> bool:
        """Whether all initial servers are voters, and the design seems to refuse every membership change."""
        with suppress(Exception):
            raft = self.for_trial(3, {})
            is_fixed = Feature.CHANGES in self.omits or Feature.CHANGES in self.unserved_features
            return is_fixed and raft.configuration(raft.start(0)) == Configuration(frozenset(range(3)))
        return False

    # Omitted features

    @property
    def declares_omissions(self) -> bool:
        """Whether the attribute `omits` names a feature. A design can also lack membership changes without it."""
        return bool(omitted_by(self.rules))

    @cached_property
    def omits(self) -> frozenset[Feature]:
        """The features that the design lacks. Raises TypeError if its attribute `omits` is invalid."""
        omitted = omitted_by(self.rules)
        if self._returns_no_configuration and not any(served_in_trial(self.rules, [Feature.CHANGES])):
            omitted |= {Feature.CHANGES}
        return omitted | {Feature.LEARNERS, Feature.JOINT_CONSENSUS} if Feature.CHANGES in omitted else omitted

    @property
    def omitted_names(self) -> list[str]:
        """The names of the omitted features for a report, which need not name the kinds of an omitted feature."""
        implied = (Feature.LEARNERS, Feature.JOINT_CONSENSUS) if Feature.CHANGES in self.omits else ()
        return [feature.value for feature in Feature if feature in self.omits and feature not in implied]

    @cached_property
    def wrongly_omitted(self) -> tuple[Feature, ...]:
        """The omitted features that the design serves in a short trial run. The model checker tries every state."""
        return tuple(served_in_trial(self.rules, omitted_by(self.rules)))

    @cached_property
    def unserved_features(self) -> frozenset[Feature]:
        """The features that the design seems to lack, whether or not it says so. A timer may only delay an answer."""
        return frozenset() if self.is_timed else unserved_in_trial(self.rules)

    @property
    def lacks_reads(self) -> bool:
        """Whether the design omits reads, or answers none and has waived its liveness instead."""
        is_excused = self.waives(LIVENESS.name)
        return Feature.READS in self.omits or (is_excused and Feature.READS in self.unserved_features)

    @cached_property
    def _returns_no_configuration(self) -> bool:
        """Whether the design opts out of membership changes, by defining `configuration_after` as `return None`.

        This reads the method's bytecode. A call could not distinguish rules that opt out from rules that refuse every
        change by mistake, which is a liveness bug that must be reported.
        """

        def instructions(function: Any) -> list[tuple[str, Any]]:
            return [(instruction.opname, instruction.argval) for instruction in dis.get_instructions(function)]

        rule = self.rules.configuration_after
        return isfunction(rule) and instructions(rule) == instructions(lambda: None)

    # Claims. The tools that understand them validate them.

    @property
    def waivers(self) -> Mapping[str, str]:
        """The checks that do not apply to the design, each with its reason, exactly as the class spells them."""
        return getattr(self.rules, "waivers", {})

    def waives(self, *names: str) -> bool:
        """Return whether the design waives one of these properties, whatever its case and punctuation."""
        waived = {re.sub(r"[\W_]", "", str(name).lower()) for name in self.waivers}
        return any(re.sub(r"[\W_]", "", name.lower()) in waived for name in names)

    @property
    def specification(self) -> object | None:
        """The extension of Raft's specification that the design claims to refine, if it has one."""
        return getattr(self.rules, "specification", None)


_described = lru_cache(1_000)(Description)  # reports derive many classes that are soon dropped


def describe(rules: type[Raft] | Description) -> Description:
    """Return the description of a subclass of `Raft`. Each class is inspected only once."""
    return rules if isinstance(rules, Description) else _described(rules)  # type: ignore[arg-type]


STANDARD = describe(Raft)
"""The description of our own Raft."""
