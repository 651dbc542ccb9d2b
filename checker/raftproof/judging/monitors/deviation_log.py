"""Collect the deviations of a run. This is the one place that decides whether a false guard is reported."""

from collections.abc import Collection
from dataclasses import replace

from raftproof.judging.judgement import Deviation
from raftproof.judging.monitors.contract import Contract
from raftproof.judging.monitors.current_step import CurrentStep
from raftproof.judging.monitors.missing_servers import MissingServers
from raftproof.oracle.actions import StepViolation
from raftproof.oracle.guards import JudgedGuard, allowed_guards, guard_of


class DeviationLog:
    """The deviations from the specification so far. See `judge_trace` for `allow` and `strict`.

    Attributes:
        by_guard: The first deviation from each guard, with the number of steps that break it.
        false_guards: The guards that the current step breaks, in order.
        repeated: The guards that steps would have broken, had an earlier step not already made the same state wrong.
    """

    def __init__(
        self,
        current: CurrentStep,
        missing: MissingServers,
        allow: Collection[str],
        strict: bool,
        is_enabled: bool,
        contract: Contract,
    ) -> None:
        self.by_guard: dict[str, Deviation] = {}
        self.false_guards: dict[JudgedGuard, StepViolation] = {}
        self.repeated: set[JudgedGuard] = set()
        self.is_strict = strict
        self._origins: dict[str, Deviation] = {}
        self._is_enabled = is_enabled
        self._current = current
        self._missing = missing
        self._allowed = allowed_guards(allow)
        self._waiver_of = contract.waiver_of

    def begin_step(self) -> None:
        if self.false_guards:
            self.false_guards.clear()
            self._origins.clear()

    def note(self, violation: StepViolation) -> None:
        """Record a deviation of the current step. In strict mode, raise it unless the user has allowed it."""
        if not self._is_enabled:
            return
        guard = guard_of(violation)
        if guard in self.false_guards:
            return  # a guard counts once per step, even if the message to each follower violates it
        is_allowed = self._is_allowed(guard)
        if not is_allowed and (missing := self._missing.could_justify(violation, self._current.step)):
            self._missing.excuse(self._current.where, missing)
            return
        self.false_guards[guard] = violation
        if self.is_strict and not is_allowed:
            raise violation
        known = self.by_guard.get(guard.name)
        self.by_guard[guard.name] = replace(known, count=known.count + 1) if known else self.describe(guard)

    def note_repeated(self, violation: StepViolation) -> None:
        self.repeated.add(guard_of(violation))

    def note_origin(self, name: str, origin: Deviation | None) -> None:
        """If the current step breaks the guard `name`, record that this follows from the deviation `origin`."""
        if origin is not None and any(guard.name == name for guard in self.false_guards):
            self._origins.setdefault(name, origin)
            if self.by_guard[name].count == 1:
                self.by_guard[name] = replace(self.by_guard[name], origin=self._origins[name])

    def root_of(self, name: str) -> Deviation | None:
        """Return the current step's deviation from the guard `name` or its origin, or None if the guard holds."""
        own = (self.describe(guard) for guard in self.false_guards if guard.name == name)
        return self._origins.get(name) or next(own, None)

    def describe(self, guard: JudgedGuard) -> Deviation:
        """Return the deviation of the current step from one of its `false_guards`."""
        first = self._current.describe(self.false_guards[guard])
        return Deviation(
            first,
            guard.name,
            guard.is_needed,
            is_allowed=self._is_allowed(guard),
            is_harmless=guard.is_harmless,
            origin=self._origins.get(guard.name),
            waiver=self._waiver_of(guard.name),
        )

    def _is_allowed(self, guard: JudgedGuard) -> bool:
        return guard.name in self._allowed or self._waiver_of(guard.name) is not None
