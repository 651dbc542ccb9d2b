"""Finds a small state and input on the current path, and executes the real code on them. No proof depends on this."""

import sys
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from itertools import chain, count
from traceback import walk_tb
from types import FrameType
from typing import Any, NamedTuple

import z3

from raftimpl.core import types as core
from raftimpl.core.checks import require_invariants
from raftimpl.core.raft import Raft, persisted
from raftimpl.design import Design, DesignDisk, DesignPersist, named_values, with_own
from raftimpl.features import Refusals
from raftproof.common.verdict import Verdict
from raftproof.proving.code import lemmas
from raftproof.proving.code.assumptions import OPTIONS, RECEIVED, SENDER, made_with
from raftproof.proving.code.custom_classes import core_class
from raftproof.proving.code.custom_fields import core_part
from raftproof.proving.code.matching_actions import NEW_CONFIGURATION
from raftproof.proving.code.refinement_relation import IS_NO_OP, has_role, term_in
from raftproof.proving.code.spec_state import FIRST, READ_OF, SERVER, SpecState, configuration
from raftproof.proving.code.step_theorem import MEMBERSHIP_QUERIES, SymbolicStep
from raftproof.proving.designs import is_own_message
from raftproof.proving.interpreter.concrete_examples import ExampleSearch, PathExample, TooLargeError, small_numbers
from raftproof.proving.interpreter.conversion import lifted
from raftproof.proving.interpreter.operators import equal
from raftproof.proving.interpreter.path import Effort, Goal, SourceLine, path
from raftproof.proving.interpreter.sequences import length, truth
from raftproof.proving.interpreter.terms import Term, all_of, any_of, as_z3, implies, negation
from raftproof.proving.interpreter.values import Items, RecordValue, Value, cases, kind


class Size(NamedTuple):
    """The limits of an example: the number of server ids, and the number of entries after the index `base`.

    `base` is 0, unless `is_far` allows any index. `effort` multiplies the resources that the solver gets.
    """

    ids: int
    entries: int
    is_far: bool = False
    effort: int = 1

    @property
    def base(self) -> Term:
        """The least index of a snapshot."""
        return z3.Int("base") if self.is_far else 0

    @property
    def indexes(self) -> list[Term]:
        return [self.base + offset for offset in range(self.entries + 2)]


SIZES = (
    Size(3, 3),
    Size(5, 3),
    Size(2, 7, effort=4),
    Size(3, 3, is_far=True),
    Size(11, 1),
    Size(2, 2),
    Size(3, 1),
    Size(2, 1, is_far=True, effort=4),
)
"""The size limits for the counterexample search, in order. The last three help where the solver gives up on others."""
MAX_READS = 2
MAX_LINES = 1_000_000
"""The maximum number of source lines that the replay of a counterexample may execute."""


class RuleCall(NamedTuple):
    """A call of a `Raft` method on CPython. `place` is the line at which the call returned."""

    place: SourceLine
    arguments: dict[str, Any]
    result: Any


@dataclass
class StepReplay:
    """A concrete step that was executed on CPython. It either returned `result`, or raised `error` at `place`.

    `given` is the step's input. For a restart it is None, and for a call of `may_write_last` it is the disk.
    """

    options: dict[str, Any]
    before: core.ServerState
    given: core.Input | core.DurableState | None
    result: Any = None
    error: str = ""
    error_type: type[BaseException] | None = None
    place: SourceLine = field(default_factory=SourceLine)
    calls: list[RuleCall] = field(default_factory=list)
    rules: Raft | None = None


class Refutation(NamedTuple):
    """A violated condition, the line that most likely causes the violation, and the step that demonstrates it.

    Attributes:
        is_deviation: Whether the step only departs from the specification or contract, and violates no property.
        rests_on: The custom fields and classes on which the violation depends. Their values may be unreachable.
        guess: The arguments that the prover has guessed for a design's action, if the condition depends on them.
    """

    condition: str
    place: SourceLine
    replay: StepReplay
    is_deviation: bool = False
    rests_on: tuple[str, ...] = ()
    guess: str = ""

    @property
    def verdict(self) -> Verdict:
        if self.rests_on or self.guess:
            return "inconclusive"
        return "deviates" if self.is_deviation else "refuted"

    @property
    def text(self) -> str:
        if self.guess:
            return f"false for the prover's guess {self.guess}: {self.condition}"
        if not self.rests_on:
            return self.condition
        return f"false for a value of {' and '.join(self.rests_on)} that may be unreachable: {self.condition}"


def refutation(seen: SymbolicStep, goals: list[Goal]) -> Refutation | None:
    """Return a step on CPython that breaks one of the open goals of the current path; None if none is found."""
    is_supported = all_of(*(goal.formula for goal in goals if goal.kind == "support"))
    breakable = [goal for kind in ("exception", "property", "condition") for goal in goals if goal.kind == kind]
    if seen.before is None or not breakable:
        return None
    for size in SIZES:
        search = search_for(seen, size)
        for goal in breakable:
            example = search.example(negation(goal.formula), is_supported, preferably=preferences(seen, size))
            replay = example and replayed(seen, example)
            found = example and replay and confirmed(seen, goal, example, replay)
            if example and found and not is_excluded(seen, goal, found.replay):
                guessed = seen.guessed_arguments.get(goals[0].name, {}) if found.is_deviation else {}
                guess = ", ".join(f"{name} = {example.real(value)}" for name, value in guessed.items())
                return found._replace(rests_on=custom_causes(seen, breakable, goal, found.replay), guess=guess)
    return None


def custom_causes(seen: SymbolicStep, goals: list[Goal], broken: Goal, replay: StepReplay) -> tuple[str, ...]:
    """Return the names of the custom fields on which the violated goal depends.

    If there are none, name the state and message classes that this path chose and that may have caused the violation.
    """
    fields = seen.custom_fields.influencing(
        goal.formula for goal in goals if goal is broken or goal.kind == "exception"
    )
    if not fields and isinstance(replay.given, core.Receive) and is_own_message(type(replay.given.message)):
        return (f"the message {type(replay.given.message).__name__}",)
    lacks_field = replay.error_type in (AttributeError, TypeError)
    classes = [cls for cls in seen.custom_fields.choices if lacks_field or core_class(cls) is not cls]
    return tuple(fields or (f"the class {cls.__name__}" for cls in classes))


def confirmed(seen: SymbolicStep, goal: Goal, example: PathExample, replay: StepReplay) -> Refutation | None:
    """Return a refutation if the replay on CPython confirms a violation, and otherwise None.

    The replay does so if it raises an exception, fails a run-time check, or returns the result that was predicted to
    violate `goal`.
    """
    if replay.error:
        return Refutation(f"the step raises nothing, but here it raises {replay.error}", replay.place, replay)
    error = error_in_driver(replay)
    if goal.kind != "exception" and is_as_predicted(seen, example, replay):
        if goal.kind == "condition" and error:
            return Refutation(f"{goal.name}. A server then raises {error}", blamed_place(replay), replay)
        return Refutation(goal.name, blamed_place(replay), replay, is_deviation=goal.kind == "condition")
    if error:
        return Refutation(f"a server accepts the step, but here it raises {error}", blamed_place(replay), replay)
    return None


def is_excluded(seen: SymbolicStep, goal: Goal, replay: StepReplay) -> bool:
    """Return whether an example is spurious, which is the case if `goal` can be proved for the example's values.

    Such an example contradicts one of the facts that the search for examples omitted.
    """
    pairs = [
        (seen.before, replay.before),
        *([] if isinstance(replay.given, DesignDisk) else [(seen.given, replay.given)]),  # `lifted` refuses that class
        *zip(options_of(seen).values(), replay.options.values(), strict=True),
    ]
    is_example = all_of(*(equal(symbolic, lifted(real)) for symbolic, real in pairs))
    return path.proves(implies(is_example, goal.formula), Effort.QUICK)


def agrees_with_cpython(seen: SymbolicStep) -> bool | None:
    """Return whether CPython and the interpreter agree on an example of a proved path, or None if none is found."""
    for size in SIZES:
        example = search_for(seen, size).example()
        replay = example and replayed(seen, example)
        if example and replay:
            return not replay.error and is_as_predicted(seen, example, replay) and not error_in_driver(replay)
    return None


# Examples


def options_of(seen: SymbolicStep) -> dict[str, Value]:
    return OPTIONS | {name: option.value for name, option in seen.custom_options.items()}


def search_for(seen: SymbolicStep, size: Size) -> ExampleSearch:
    assert seen.before
    spec = SpecState()
    base = size.base
    entries = entries_of(size)
    request = content_of(seen.given)
    reads = [part.at(at) for part in seen.before.pending_reads.parts for at in range(MAX_READS)]
    read_ids = [(read.origin, read.request_id) for read in reads]
    read_ids += [(origin, request.request_id) for origin in (SERVER, SENDER) if "request_id" in request.fields]
    domains = {
        "Int": [*range(max(size.ids + 1, size.entries + 2)), *(size.indexes if size.is_far else ())],
        "Configuration": [FIRST, NEW_CONFIGURATION, *map(spec.configuration_of, entries)],
        "Read": [READ_OF(*read_id) for read_id in read_ids],
    }
    ids = [SERVER, SENDER, *(read.origin for read in reads)]
    ids += [server for value in (seen.before.voted_for, seen.before.leader_id) for _, server in cases(value)]
    ids += [change.server for _, change in cases(request.fields.get("change")) if kind(change) is core.Change]
    terms = [spec.term, *([as_z3(term_in(request))] if "term" in request.fields else [])]
    own = [
        alternative
        for value in (*options_of(seen).values(), *seen.custom_fields.values.values())
        for _, alternative in cases(value)
    ]
    limits = [
        *(length(value) <= size.ids for value in own if isinstance(value, Items)),
        *(spec.value(lemmas.in_term(formula), t=term) for formula in lemmas.OF_ROUNDS.values() for term in terms),
        *(all_of(server >= 0, server < size.ids) for server in ids if server is not None),
        OPTIONS["servers"] + OPTIONS["spares"] == size.ids,
        OPTIONS["spares"] >= 0,
        seen.before.role is not core.Role.LEADER or length(seen.before.match_index) == size.ids,
        length(seen.before.confirmed_reads) <= MAX_READS,
        length(seen.before.pending_reads) <= MAX_READS,
        request.cls is not core.HeartbeatTimeout or length(request.snapshots_under_way) <= size.ids,
        request.cls is not core.DurableState or length(request.log.entries) <= size.entries,
        base >= 0,
        seen.before.log.snapshot.last_included_index >= base,
        spec.last <= base + size.entries,
        request.cls is core.InstallSnapshot or spec.append_prev(RECEIVED) >= base,
        all_of(spec.append_last(RECEIVED) >= base, spec.append_last(RECEIVED) <= base + size.entries),
        *(any_of(spec.changed_at(e) == 0, spec.changed_at(e) >= base) for e in entries),
        *(spec.value(formula, m=RECEIVED) for formula in (lemmas.OF_TERMS | lemmas.FOR_EXAMPLES).values()),
    ]
    return ExampleSearch(range(size.ids), domains, limits, size.effort)


def entries_of(size: Size) -> list[Term]:
    """Return the terms for the entries of the server's log and of the received message, within `size`."""
    spec = SpecState()
    return [entry for i in size.indexes for entry in (spec.log(SERVER, i), spec.append_entry(RECEIVED, i))]


def content_of(given: RecordValue | None) -> RecordValue:
    """Return the message of an input, or the input itself."""
    if given is None:
        return RecordValue(type(None), {})
    return core_part(given.message if given.cls is core.Receive else given)  # type: ignore[no-any-return]


def preferences(seen: SymbolicStep, size: Size) -> list[Term]:
    """Return conditions that make an example plausible and easy to read, the most important ones first."""
    assert seen.before
    spec = SpecState()
    before = seen.before
    campaigns = any_of(has_role(before, core.Role.PRE_CANDIDATE), has_role(before, core.Role.CANDIDATE))
    # The proof does not need these facts, so it allows states that contradict them. Readers would stumble over those.
    plausible = [
        implies(has_role(before, core.Role.PRE_CANDIDATE), OPTIONS["pre_vote"]),
        all_of(*(implies(before.votes_granted.has(p), campaigns) for p in range(size.ids))),
        implies(campaigns, before.votes_granted.has(SERVER)),
    ]
    plain = [has_role(before, core.Role.FOLLOWER)]
    plain += [any_of(p == SERVER, negation(before.votes_granted.has(p))) for p in range(size.ids)]
    plain += [negation(truth(before.fields[name])) for name in ("confirmed_reads", "pending_reads")]
    plain += [negation(truth(seen.before.log.entries)), seen.before.log.snapshot.last_included_index == 0]
    for e in entries_of(size):
        members = configuration(spec.configuration_of(e))
        overlap = (
            (members.voters, members.learners),
            (members.voters, members.removed),
            (members.learners, members.removed),
        )
        plain += [negation(truth(members.outgoing)), IS_NO_OP(e), spec.changed_at(e) == 0]
        plain += [all_of(*(negation(all_of(a.has(p), b.has(p))) for a, b in overlap for p in range(size.ids)))]
    defaults = [OPTIONS["max_append_entries"] == 64, OPTIONS["max_append_bytes"] == 1 << 20, OPTIONS["spares"] == 0]
    defaults += [condition for option in seen.custom_options.values() for condition in small_numbers(option.value)]
    return [*plausible, *small_numbers(seen.before), *small_numbers(seen.given), *defaults, *plain]


# CPython


class EndlessReplayError(BaseException):
    """The real code has executed MAX_LINES lines."""


def replayed(seen: SymbolicStep, example: PathExample) -> StepReplay | None:
    """Execute the step of an example; return None if the example is too large, or the code does not end."""
    try:
        options = {name: example.real(value) for name, value in options_of(seen).items()}
        replay = StepReplay(options, example.real(seen.before), example.real(seen.given))
    except TooLargeError:
        return None
    outer_tracer = sys.gettrace()
    sys.settrace(tracer(seen.design.rules, replay.calls))
    try:
        rules = made_with(seen.design.rules, **options)
        replay.rules = rules
        replay.result = called(rules, replay.before, replay.given)
    except EndlessReplayError, MemoryError:
        return None
    except (Exception, SystemExit) as error:
        if replay.rules is None and seen.custom_options:  # no caller can pass these values
            return None
        frame, line = list(walk_tb(error.__traceback__))[-1]
        replay.error_type = type(error)
        replay.error = f"{type(error).__name__}: {error}"
        replay.place = SourceLine(frame.f_code.co_filename, line, frame.f_code.co_qualname)
    finally:
        sys.settrace(outer_tracer)
    return replay


def called(rules: Raft, state: core.ServerState, given: core.Input | core.DurableState | None) -> Any:
    if isinstance(given, core.DurableState):
        return rules.may_write_last(given, state)
    if given:
        return rules.step(state, given)
    return rules.start(
        state.id, with_own(core.durable(state), named_values(state, getattr(rules, "durable_fields", ())))
    )


def tracer(rules: type[Raft], calls: list[RuleCall]) -> Callable[..., Any]:
    """Return a trace function that records the calls of rules, in the order in which they return."""
    codes = {member.__code__ for cls in rules.__mro__ for member in vars(cls).values() if hasattr(member, "__code__")}
    lines = count()

    def on_call(frame: FrameType, _event: str, _argument: Any) -> Any:
        arguments = dict(frame.f_locals)

        def on_event(frame: FrameType, event: str, result: Any) -> Any:
            if next(lines) > MAX_LINES:
                raise EndlessReplayError
            code = frame.f_code
            if event == "return" and code in codes and code.co_name != "__init__":
                given = {name: arguments[name] for name in code.co_varnames[1 : code.co_argcount]}
                calls.append(RuleCall(SourceLine(code.co_filename, frame.f_lineno, code.co_qualname), given, result))
            return on_event

        return on_event

    return on_call


def is_as_predicted(seen: SymbolicStep, example: PathExample, replay: StepReplay) -> bool:
    try:
        return bool(example.real(seen.result) == replay.result)
    except TooLargeError, TypeError:
        return False


def error_in_driver(replay: StepReplay) -> str:
    """Return the error that a server's run-time checks or its disk write would raise after the step, or "" if none."""
    if replay.given is None or not isinstance(replay.result, core.Step):
        return ""
    try:
        state, outputs = replay.result
        if core.durable(state) == core.durable(replay.before):  # the core's checks know nothing of durable fields
            outputs = tuple(output for output in outputs if not isinstance(output, DesignPersist))
        require_invariants(replay.before, core.Step(state, outputs))
        for output in replay.result.outputs:
            if isinstance(output, core.Persist):
                persisted(core.durable(replay.before), output)
    except Exception as error:
        return f"{type(error).__name__}: {error}"
    return ""


def blamed_place(replay: StepReplay) -> SourceLine:
    """Return the line that most likely causes a violation.

    The best guess is where an overridden method first returned a different result than `Raft`'s own method would. The
    fallbacks are another overridden method, and then the innermost handler.
    """
    own = tuple(f"{cls.__name__}." for cls in (*Refusals.__mro__, Design))
    changed = [call for call in replay.calls if not call.place.function.startswith(own)]
    for name in () if changed else MEMBERSHIP_QUERIES:  # a step lemma may concern a method that only the driver calls
        code = getattr(getattr(replay.rules, name, None), "__code__", None)
        if code and not code.co_qualname.startswith(own):
            return SourceLine(code.co_filename, code.co_firstlineno, code.co_qualname)
    handlers = [call for call in replay.calls if ".handle" in call.place.function]
    return next(
        chain(filter(partial(differs, replay.rules), changed), changed[::-1], handlers, replay.calls[::-1])
    ).place


def differs(rules: Raft | None, call: RuleCall) -> bool:
    original = getattr(Raft, call.place.function.rpartition(".")[2], None)
    try:
        return original is not None and original(rules, *call.arguments.values()) != call.result
    except Exception:
        return True
