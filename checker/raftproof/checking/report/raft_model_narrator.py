"""Narrates the Raft model: steps as sentences, the evidence of a violation, and its cause.

A property often breaks many steps after the mistake. The mistake is the first step that the specification does not
allow, so the narrator judges every step against the specification, whichever property was checked. For changed
rules, `wrong_rules` then finds the override that is to blame.
"""

from collections.abc import Callable, Sequence
from functools import lru_cache, partial
from typing import Any, cast

import msgspec
from msgspec.structs import replace

from raftimpl import trace_encoding
from raftimpl.additions import is_own_message
from raftimpl.core import types as core
from raftimpl.description import STANDARD, Description
from raftimpl.design import term_of
from raftproof.checking.engine import Counterexample, GlobalState
from raftproof.checking.engine.property_monitor import ARGUMENTS
from raftproof.checking.raft import Bounds, RaftLabels, raft_properties
from raftproof.checking.raft.liveness.changed_rules import ChangedRules, comparisons
from raftproof.checking.raft.liveness.continuations import CONTINUING_PROPERTIES, harm_text, lifting_text
from raftproof.checking.raft.notation import PER_SERVER_FIELDS
from raftproof.checking.raft.own_timers import LateExpiry, started_in
from raftproof.checking.raft.process import (
    NOT_OF_THE_CORE,
    Crash,
    ModelNode,
    RaftProcess,
    Resume,
    core_input,
)
from raftproof.checking.raft.properties.refinement import REFINEMENT_NAME, refinement, refinement_of
from raftproof.checking.raft.rules_loader import design_suffix
from raftproof.checking.raft.system import BoundsConstraint, HistoryVariables
from raftproof.checking.report.behaviour import Behaviour, ExecutedEvent, SentEnvelope
from raftproof.checking.report.design_marks import DesignMarks, shown_design
from raftproof.checking.report.evidence import FaultContext, add_evidence_to
from raftproof.checking.report.labels import labels_for
from raftproof.checking.report.model_narrator import Narrator, note_if_false
from raftproof.checking.report.rule_experiments import CANNOT_JUDGE, RuleExperiments, node_before, step_with
from raftproof.checking.report.wrong_rules import Blame, find_blame
from raftproof.model import Property, Step, System, always_step
from raftproof.narration.english_sentences import add_sentence, escaped_text, message_text
from raftproof.narration.records import (
    Cause,
    NarratedStep,
    Narration,
    Note,
    ShownEntry,
    ShownMessage,
    ShownState,
)
from raftproof.oracle.action_sequence import USUAL_ACTION_OF
from raftproof.oracle.actions import ACTIONS_THAT_SEND
from raftproof.oracle.trace_format import Message, TraceStep

LABELS = RaftLabels()

MAX_REPLAYED_STEPS = 200
"""The longest behaviour in which the explorer looks for the wrong rule. Longer ones would stall its Play mode."""


class RaftNarrator(Narrator):
    """Narrates a cluster within some bounds. The `properties` replace those of the bounds.

    If behaviours may leave the bounds, `bounds_containing` returns bounds in which a state can be reached again.
    """

    def __init__(
        self,
        bounds: Bounds,
        design: Description = STANDARD,
        properties: Sequence[Property] | None = None,
        ghost: bool = False,
        bounds_containing: Callable[[GlobalState], Bounds] | None = None,
    ) -> None:
        self._design = design
        super().__init__(raft_properties(bounds, design) if properties is None else properties, LABELS, ghost=ghost)
        self._bounds = bounds
        self._bounds_containing = bounds_containing
        self._latest_blame: tuple[Counterexample, Blame | None] | None = None
        self._names = [LABELS.process(pid) for pid in range(bounds.all_servers)]
        self._refinement = refinement_of(bounds, design)
        self._marks = DesignMarks(bounds, design)
        self.footer = footer_of(bounds, design)
        self.design = shown_design(bounds, design)

    def counterexample(
        self, found: Counterexample, source: str = "", first_steps: Sequence[tuple[int, Step]] = ()
    ) -> Narration:
        try:
            narration = super().counterexample(found, source, first_steps)
        except CANNOT_JUDGE:
            # Custom rules can reach states that the other properties cannot judge. That must not hide the violation.
            narration = Narrator(labels=LABELS).counterexample(found, source, first_steps)
            narration.design = self.design
        if found.violated in CONTINUING_PROPERTIES and found.explanation:
            self._add_stuck_run(narration, found.violated, found.explanation, Behaviour.of(found).transitions)
        elif not self._design.is_standard:
            self._add_wrong_rules(narration, found)
        return narration

    def _add_wrong_rules(self, narration: Narration, found: Counterexample) -> None:
        """Make the wrong rules the cause, in place of any earlier forbidden step that the violation does not need."""
        blame = self._blame(found)
        if blame is None:
            return
        first = 0 if blame.intended_by else blame.wrong[0].step
        lines = [line for wrong in blame.wrong for line in wrong.lines]
        narration.cause = cause = Cause(first, blame_text(blame), lines)
        if found.violated == REFINEMENT_NAME:  # the explanation already says why the step is forbidden
            return
        for number, transition in enumerate(Behaviour.of(found).transitions, 1):
            step = narration.steps[number - 1]
            note = forbidding_note(step)
            if note is None or number < first or number in blame.excused:
                continue
            if number == first and self._has_only_wrong_value(transition):
                # The comparison shows that value, and the right one. The explorer keeps the step for other pages.
                notes = [replace(note, text="") if other is note else other for other in step.notes]
                narration.steps[number - 1] = replace(step, notes=notes)
            else:
                cause.text = f"{cause.text} {forbidding_text(note, number)}. {note.text}".lstrip()
            return

    def _blame(self, found: Counterexample) -> Blame | None:
        """Return the rules to blame. The explorer asks again for every page that follows a violation."""
        if self._latest_blame is None or self._latest_blame[0] != found:
            bounds = self._bounds_containing(found.states[-1]) if self._bounds_containing else self._bounds
            self._latest_blame = (found, find_blame(RuleExperiments(found, bounds, self._design, self.invariants)))
        return self._latest_blame[1]

    def _has_only_wrong_value(self, transition: ExecutedEvent) -> bool:
        input: Any = transition.event.input
        violation = self._refinement.violation(node_before(transition), input, cast(Step, transition.step))
        return violation is not None and not violation.precondition and violation.guard in USUAL_ACTION_OF

    def conclude(self, narration: Narration, behaviour: Behaviour) -> None:
        super().conclude(narration, behaviour)
        length = max((number for number, step in enumerate(narration.steps, 1) if step.notes), default=0)
        violated = narration.steps[length - 1].notes[0].property if length else ""
        if violated == REFINEMENT_NAME:  # the title names the first forbidden step
            length = next(number for number, step in enumerate(narration.steps, 1) if forbidding_note(step))
        if not self._design.is_standard and 0 < length <= MAX_REPLAYED_STEPS and violated not in CONTINUING_PROPERTIES:
            self._add_wrong_rules(narration, behaviour.as_counterexample(violated, length))
        for invariant in self.invariants:
            if invariant.name in CONTINUING_PROPERTIES:
                narration.remarks = [remark.partition("\n")[0] for remark in narration.remarks]
                if note := note_if_false(invariant, list(ARGUMENTS[invariant.over](behaviour.state))):
                    narration.remarks = [remark for remark in narration.remarks if invariant.name not in remark]
                    self._add_stuck_run(narration, invariant.name, note.text, behaviour.transitions)

    def _add_stuck_run(
        self, narration: Narration, name: str, explanation: str, transitions: Sequence[ExecutedEvent]
    ) -> None:
        """Present a liveness violation. Its steps only lead to the state from which the stuck run starts."""
        summary, *narration.stuck_run = explanation.splitlines()
        start = f"after step {len(transitions)}" if transitions else "from its initial state"
        narration.title = f"{name} is violated: {harm_text(name)} {start}"
        narration.explanation = f"{'Then' if transitions else 'From the start'}, {summary.rstrip('.:')}."
        narration.stuck_run += self._earlier_changes(transitions, explanation)
        if lifting := lifting_text(self._bounds, [name], self._design):
            narration.remarks.append(lifting)

    def _earlier_changes(self, transitions: Sequence[ExecutedEvent], explanation: str) -> list[str]:
        """Describe the changed rules that acted before the stuck run, which the property's explanation omits."""
        for changed in comparisons(self._bounds.raft(self._design), self._bounds.raft()):
            lines = self._changes_in(transitions, changed, explanation)
            if lines or any(changed.locate(name) in explanation for name in changed.names):
                return lines
        return []

    def _changes_in(self, transitions: Sequence[ExecutedEvent], changed: ChangedRules, explanation: str) -> list[str]:
        by_rule = {}
        for number, transition in enumerate(transitions, 1):
            is_comparable = transition.step and changed.knows(transition.event.input)
            effect = is_comparable and changed.effect_on(partial(step_with, self._bounds, transition))
            if effect and not all(changed.locate(name) in explanation for name in effect.names):
                occasion = f"Earlier, in step {number}, s{transition.event.pid} {LABELS.input(transition.event.input)}"
                by_rule[effect.names] = changed.describe_effect(effect, occasion)
        return [line for lines in by_rule.values() for line in lines]

    def values(self, state: ModelNode) -> dict[str, Any]:
        shown = self.state(state)
        values = values_of(shown)
        for name, text in (shown.own or {}).items():
            value = getattr(state.server, name)
            is_literal = value is None or text == str(value)  # a name such as s1 is compared as text, like a vote
            values.setdefault(name, value if is_literal else text)
        return values

    def state(self, state: ModelNode) -> ShownState:
        server = state.server
        return ShownState(
            server.role.value,
            server.current_term,
            vote="" if server.voted_for is None else LABELS.process(server.voted_for),
            log=tuple(map(shown_entry, server.log.entries)),
            offset=server.log.snapshot.last_included_index,
            commit=server.commit_index,
            own=LABELS.own_fields(server) or None,
            is_paused=state.held is not None,
        )

    def message(self, sent: SentEnvelope) -> ShownMessage:
        to, sender, _ = sent.envelope
        message = cast(core.Message, sent.envelope.message)
        if is_own_message(message):
            return ShownMessage(sender, to, sent.step, term_of(message), LABELS.value(message))
        record = trace_encoding.message_record(self._names, sender, to, message)
        try:
            text = message_text(msgspec.convert(record, Message))
        except msgspec.ValidationError:  # wrong rules may send anything
            return ShownMessage(sender, to, sent.step, term=0, text=LABELS.value(message))
        own = "".join(f", {name} {value}" for name, value in LABELS.own_fields(message).items())
        return ShownMessage(sender, to, sent.step, message.term, f"{text} (term {message.term}{own})")

    def add_details(self, told: NarratedStep, transition: ExecutedEvent, earlier: Sequence[NarratedStep]) -> None:
        history = cast(HistoryVariables, transition.after.ghost)
        told.committed = tuple(shown_entry(committed.entry) for committed in history.committed)
        if transition.step is None:
            return
        node = node_before(transition)
        input: Any = transition.event.input
        step: Any = transition.step
        told.actions = self._marks.actions((node, input, step))
        told.differences = self._marks.differences((node, input, step), transition, earlier)
        forbidden = forbidding_note(told)
        violation = self._refinement.violation(node, input, step) if forbidden else None
        if forbidden and violation:
            self._marks.explain_forbidden(forbidden, violation, (node, input, step))
        # Every new leader initializes these fields in the same way, so they matter only if Raft forbids the step.
        if not forbidden and told.state.role == core.Role.LEADER.value != node.server.role.value:
            told.changes = [change for change in told.changes if change.partition(":")[0] not in PER_SERVER_FIELDS]
        self._reword(told, node, input, step)
        crashes = node.crash_after is not None
        if crashes or isinstance(input, Resume) or (violation and violation.action in ACTIONS_THAT_SEND):
            outputs = node.held or () if isinstance(input, Resume) else step.outputs
            told.text += escaped_text(self._sends(told.lane, outputs), crashes)

    def _reword(self, told: NarratedStep, node: ModelNode, input: Any, step: Any) -> None:
        """Make a step's sentence name its effect, and not only its input."""
        if isinstance(input, Crash):
            told.kind = "crash"
            told.text += forgotten_fields(input, node.server, step.state.server)
        elif node.crash_after is not None:
            told.kind = "crash"
            told.text += ", but crashes during the step"
        elif isinstance(input, LateExpiry):  # the model changes the state at once: see `LateExpiry`
            told.text += "; its state already shows the result" if told.changes else ""
        elif not isinstance(input, NOT_OF_THE_CORE):
            # The sentences are about traces, so that other implementations get the same words.
            given = core_input(node, input)
            record = trace_encoding.step_record(self._names, node.server, given, step.state.server, step.outputs)
            if isinstance(given, core.Receive) and is_own_message(given.message):
                record["message"]["what"] = LABELS.value(given.message)
            add_sentence(told, self.state(node), msgspec.convert(record, TraceStep))
            is_stale = isinstance(given, core.Receive) and 0 < term_of(given.message) < node.server.current_term
            if is_stale and step.state == node and not told.notes:
                told.is_minor = True
        reads = (output for output in step.outputs if isinstance(output, core.ReadReady))
        told.text += "".join(f"; it answers read {read.request_id}" for read in reads)
        told.text += "".join(f"; it starts its timer {LABELS.value(start.timer)}" for start in started_in(step.outputs))

    def _sends(self, sender: int, outputs: Sequence[core.Output]) -> tuple[Message, ...]:
        sends = (output for output in outputs if isinstance(output, core.Send))
        records = [trace_encoding.message_record(self._names, sender, send.to, send.message) for send in sends]
        try:
            return msgspec.convert(records, tuple[Message, ...])
        except msgspec.ValidationError:  # wrong rules may send anything
            return ()

    def add_evidence(self, note: Note, state: GlobalState, earlier: Sequence[NarratedStep]) -> None:
        if note.property == REFINEMENT_NAME:
            note.title = "Raft forbids this"
            note.text += "."
        elif note.property in CONTINUING_PROPERTIES:
            note.title = f"From here, {harm_text(note.property)}"
            note.text = note.text.partition("\n")[0]
        else:
            add_evidence_to(note, FaultContext.after(state, earlier))

    def add_verdict(self, narration: Narration, number: int) -> None:
        """Name the cause too: the first step that the specification does not allow."""
        super().add_verdict(narration, number)
        is_only_forbidden = narration.steps[number - 1].notes[0].property == REFINEMENT_NAME
        for first, step in enumerate(narration.steps, 1):
            note = forbidding_note(step)
            if note is None:
                continue
            if is_only_forbidden:
                narration.title = forbidding_text(note, first)
                narration.explanation = note.text
            else:
                narration.cause = Cause(first, f"{forbidding_text(note, first)}. {note.text}")
            return


def blame_text(blame: Blame) -> str:
    """Return the sentences that introduce the wrong rules. A comparison with Raft needs none."""
    if blame.intended_by:
        return (
            f"{blame.intended_by} differs from {blame.design or 'Raft'} on purpose, so the report cannot tell which "
            "rule is wrong. The violation needs the changed rules below. They may all be intended, if the mistake is "
            "that another change is missing."
        )
    step = blame.wrong[0].step
    return f"{blame.design} would have taken step {step} differently." if blame.design and step else ""


def forbidding_note(step: NarratedStep) -> Note | None:
    return next((note for note in step.notes if note.property == REFINEMENT_NAME), None)


def forbidding_text(note: Note, number: int) -> str:
    """Return the title of a forbidding note, with the number of its step in place of "this"."""
    return f"{note.title.removesuffix('this')}step {number}"


def footer_of(bounds: Bounds, design: Description) -> str:
    change = "" if design.is_standard else (design.rules.__doc__ or "").partition("\n")[0]
    return f"Bounds: {bounds.in_words()}{design_suffix(design)}. {change}"


def values_of(shown: ShownState) -> dict[str, Any]:
    """Return the values of a server that conditions can compare."""
    return {
        "role": shown.role,
        "term": shown.term,
        "vote": shown.vote or None,
        "last": shown.last,
        "commit": shown.commit,
    }


@lru_cache(20_000)  # every step shows whole logs, so a long behaviour must share their entries
def shown_entry(entry: core.Entry) -> ShownEntry:
    command = LABELS.entry_content(entry)
    return ShownEntry(entry.term, command.replace(", ", ","))


def narrator_for(system: System, properties: Sequence[Property]) -> Narrator:
    """Return the narrator for the system in a model file. If `raft_system` built it, it is narrated as Raft's."""
    process = system.processes[0]
    if isinstance(process, RaftProcess) and isinstance(system.constraint, BoundsConstraint):
        return RaftNarrator(process.bounds, process.design, properties)
    return Narrator(properties, labels_for(system))


def narrator_without_bounds(servers: int, ghost: bool = False) -> RaftNarrator:
    """Return a narrator for a cluster of which only the number of servers is known.

    The states do not say how many of them began as spares, and the quorums depend on that. So a step counts as
    forbidden only if it is forbidden for every number of spares.
    """
    judges = [refinement(servers - spares, spares) for spares in range(servers)]
    refines = always_step(
        REFINEMENT_NAME, lambda *step: any(judge.holds(*step) for judge in judges), explain=judges[0].explanation
    )
    return RaftNarrator(Bounds(servers=servers), properties=[refines], ghost=ghost)


def forgotten_fields(crash: Crash, before: core.ServerState, after: core.ServerState) -> str:
    """Return a clause that names the own fields of a design which a crash has changed, if there are any."""
    if type(crash) is not Crash:  # a user's own kind of crash may set fields on purpose
        return ""
    kept = LABELS.own_fields(after)
    lost = [f"{name}={text}" for name, text in LABELS.own_fields(before).items() if text != kept.get(name)]
    return f"; it forgets {', '.join(lost)}" if lost else ""
