"""One exploration of a library: the search, the audit of its hashes, and the replay of a counterexample."""

from collections import defaultdict, deque
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, field, fields, replace
from functools import partial
from typing import Any

from msgspec import structs

from raftproof.adapter.cluster import LockstepRun, begin_run
from raftproof.adapter.driver import LockstepPlan
from raftproof.adapter.explore.audit import NewStateTests, audit, verify
from raftproof.adapter.explore.dumps import multiplying_fields
from raftproof.adapter.explore.library import DoubtError, Library, Move
from raftproof.adapter.explore.process import LibraryMessage, LibrarySteps
from raftproof.adapter.explore.system import (
    OF_A_SERVER,
    OF_THE_CLUSTER,
    library_properties,
    library_system,
    node_of,
)
from raftproof.adapter.process import RESPONSE_TIMEOUT_S, AdapterProcess
from raftproof.adapter.protocol import BEGIN, Adapter, AdapterError, ClusterOptions, LockstepEvent
from raftproof.adapter.shrinking import SavedSchedule, ScheduleShrinker, replay, schedule_of
from raftproof.budget import INTERRUPTED, Limit, LimitKind, SearchProgress
from raftproof.engine import Counterexample, Mode, PropertyResult, Result, check
from raftproof.engine.case_split import Case
from raftproof.engine.checking import verdict_of
from raftproof.engine.symmetry import AsymmetryError
from raftproof.judgement import Violation
from raftproof.model import Deliver, Network, PropertyKind, Step
from raftproof.model.properties import RAISED
from raftproof.oracle.errors import InconclusiveError, MalformedStepError
from raftproof.oracle.trace.guards import GUARDS
from raftproof.oracle.trace.monitor import HARMLESS
from raftproof.raft.bounds import Bounds
from raftproof.raft.process import CrashWithin
from raftproof.raft.selection import property_name
from raftspec import properties

REFINES = properties.REFINES_THE_SPECIFICATION.name
SEED = 0


@dataclass(frozen=True)
class LibraryResult(Result):
    """The result of an exploration of a library. Its counterexample has only a name: `schedule` has the steps."""

    library: str = ""
    hashes: int = 0
    """The distinct states of the library's servers."""

    calls: int = 0
    """The distinct steps that the library has executed for the search."""

    audited: int = 0
    """The steps that it has executed again after other histories, with the same results."""

    doubt: tuple[str, ...] = ()
    """Why the hashes cannot be trusted, as lines of text. The verdict is then inconclusive."""

    multiplying: tuple[str, ...] = ()
    """If a limit has ended the search: the fields in which servers that report the same state differ most often."""

    differences: tuple[str, ...] = ()
    """The harmless and the allowed conditions from which some step differs; such a step need not be reachable."""

    unsupported: dict[str, str] = field(default_factory=dict)
    schedule: SavedSchedule | None = None


@dataclass(frozen=True)
class LibraryCheck:
    """An exploration of a library as plain values, for a worker.

    Attributes:
        command: The command that starts the adapter.
        properties: The names of the properties and witnesses. Those of a single server are checked in any case, except
            for refinement.
        allow: The unsafe conditions that may be false.
        timeout: The seconds that one response may take.
    """

    command: str
    bounds: Bounds
    properties: tuple[str, ...]
    mode: Mode | None = None
    symmetry: bool = True
    allow: tuple[str, ...] = ()
    timeout: float = RESPONSE_TIMEOUT_S

    def check(self, case: Case = (), **options: Any) -> LibraryResult:
        """Start the adapter and explore; `options` are the limits of `raftproof.check`. Raises AdapterError."""
        with closing(AdapterProcess(self.command, self.timeout)) as adapter:
            return self.check_running(adapter, **options)

    def check_running(self, adapter: Adapter, **options: Any) -> LibraryResult:
        """The same for a running adapter, in this process or in another."""
        try:
            return LibraryExploration(self, adapter).result(options)
        except MalformedStepError as error:
            raise AdapterError(f"{adapter.name}: {error}") from error
        except InconclusiveError as error:
            raise AdapterError(str(error)) from error


def property_names(
    bounds: Bounds, only: Sequence[str] = (), witnesses: Collection[str] | None = None
) -> tuple[str, ...]:
    """Return the names of the properties in `only` and of the possible `witnesses`; by default, of all.

    Raises UsageError for an unknown name in `only`, which may be spelled as on the command line.
    """
    known = [each.name for each in (*OF_THE_CLUSTER, *OF_A_SERVER)]
    advice = "for a library, expected one of " + ", ".join(known)
    chosen = [property_name(name, known, advice) for name in only] or known
    possible = [each.name for each in library_properties(bounds) if each.kind is PropertyKind.SOMETIMES]
    return (*chosen, *(name for name in possible if witnesses is None or name in witnesses))


class LibraryExploration:
    """The state of one exploration."""

    def __init__(self, problem: LibraryCheck, adapter: Adapter) -> None:
        bounds = problem.bounds
        self._problem = problem
        self._adapter = adapter
        self._allow: Collection[str] = problem.allow if REFINES in problem.properties else tuple(GUARDS)
        self._options = ClusterOptions(bounds.pre_vote, bounds.batch)
        names = [str(number) for number in range(1, bounds.all_servers + 1)]
        begun = begin_run(adapter, names, names[bounds.servers :], SEED, self._options)
        self._name = begun.implementation or ""
        self._library = Library(adapter, begun, names)
        self._library.on_new_state = NewStateTests(self._library)
        self._steps = LibrarySteps(self._library, bounds, self._allow)

    def result(self, options: dict[str, Any]) -> LibraryResult:
        result = self._search(options)
        found = result.counterexample
        more: dict[str, Any] = {}
        try:
            if self._steps.failure:
                raise self._steps.failure
            if found:
                self._verify(found)
                schedule = self._schedule(found)
                name = schedule.rule if schedule.rule in properties.CATALOGUE else REFINES
                more = {"schedule": schedule, "counterexample": Counterexample(name, (), (), ())}
            elif result.complete:
                more = {"audited": audit(self._library)}
            elif result.limit != INTERRUPTED:  # then the adapter may be in the middle of a request
                more = {"multiplying": multiplying_fields(self._library)}
        except DoubtError as doubt:
            limit = Limit(LimitKind.ABORTED, doubt.summary)
            more = {"doubt": doubt.lines, "limit": limit, "complete": False, "counterexample": None}
        except KeyboardInterrupt:
            more = {"limit": INTERRUPTED, "complete": False, "counterexample": None}
        return self._completed(result, more)

    def _search(self, options: dict[str, Any]) -> Result:
        problem = self._problem
        chosen = [each for each in library_properties(problem.bounds) if each.name in problem.properties]
        options = {"mode": problem.mode, "bounds": problem.bounds.to_dict(), **options, "workers": 1}
        if options.get("progress"):
            options["progress"] = partial(show_progress, options["progress"])
        with suppress(AsymmetryError):  # a library may treat its servers differently
            return check(library_system(self._steps), chosen, symmetry=problem.symmetry, **options)
        return check(library_system(self._steps), chosen, symmetry=False, **options)

    def _completed(self, found: Result, more: dict[str, Any]) -> LibraryResult:
        """Return a result with the facts about the library, and with the properties of a single server."""
        library = self._library
        result = LibraryResult(
            **({each.name: getattr(found, each.name) for each in fields(Result)} | more),
            library=self._name,
            hashes=len(library.states),
            calls=library.calls,
            differences=tuple(sorted(self._steps.judge.deviations)),
            unsupported=library.unsupported,
        )
        violated = result.counterexample and result.counterexample.violated
        always = [each for each in found.properties if each.kind is PropertyKind.ALWAYS]
        always += [
            PropertyResult(each.name, PropertyKind.ALWAYS, "holds", each.description) for each in self._of_a_server()
        ]
        if violated and all(each.name != violated for each in always):
            always.append(PropertyResult(violated, PropertyKind.ALWAYS, "violated"))
        otherwise: Any = "holds" if result.complete and not violated else "inconclusive"
        checked = [replace(each, verdict="violated" if each.name == violated else otherwise) for each in always]
        witnesses = [each for each in found.properties if each.kind is PropertyKind.SOMETIMES]
        checked += [
            each if result.complete or each.verdict == "holds" else replace(each, verdict="inconclusive")
            for each in witnesses
        ]
        verdict = verdict_of(result.counterexample, result.complete, tuple(checked))
        return replace(result, properties=tuple(checked), verdict=verdict)

    def _of_a_server(self) -> Iterator[properties.RaftProperty]:
        for each in OF_A_SERVER:
            if each is properties.APPLIES_COMMITTED_ENTRIES_IN_ORDER and not self._library.reports_applied:
                continue
            if each.name != REFINES or REFINES in self._problem.properties:
                yield each

    # Counterexamples

    def _verify(self, found: Counterexample) -> None:
        """Run each server through its real history. Raises DoubtError if the counterexample rests on a wrong hash."""
        for pid in range(len(self._library.names)):
            moves = [move for moved, move, _, _ in self._moves(found) if moved == pid]
            start: Any = found.states[0].processes[pid]
            if moves:
                verify(self._library, start.state, moves)

    def _moves(self, found: Counterexample) -> Iterator[tuple[int, Move, Any, Step | None]]:
        """Yield the pid, the move, the input and the step of each event that reaches the library."""
        for before, (pid, input, is_lost), step in zip(found.states, found.events, found.steps, strict=False):
            node: Any = before.processes[pid]
            if not (is_lost or isinstance(input, CrashWithin)):
                yield pid, self._steps.move_of(node, input), input, step  # type: ignore[arg-type]

    def _schedule(self, found: Counterexample) -> SavedSchedule:
        """Repeat a counterexample in lockstep, where no hash counts, and shrink it."""
        bounds = self._problem.bounds
        events = self._events(found)
        plan = LockstepPlan(
            servers=bounds.servers,
            spares=bounds.spares,
            network=bounds.network,
            allow=(*HARMLESS, *self._allow),
            strict=True,
            options=self._options,
        )

        def begin() -> LockstepRun:
            return plan.begin(self._adapter, SEED)

        run = None
        with suppress(InconclusiveError):
            run = replay(begin, events)
        if run is not None and run.rejection is not None:
            run = ScheduleShrinker(begin, run.rejection.rule, plan.shrink_requests).shrink(run.events) or run
        elif run is not None and found.error is None and self._ends_alike(run, found):
            # The judge of traces remembers less than a whole state, so it does not see every violation.
            reason = properties.CATALOGUE[found.violated].description.removesuffix(".")
            where = f"step {len(run.trace)}"
            run.rejection = Violation(where, str(run.trace[-1]), found.violated, f'"{reason}" is false now')
        else:
            lines = [f"The exploration has found a violation of {found.error or found.violated}."]
            lines.append('But the same requests in lockstep violate nothing. Expected the same steps as in "run".')
            raise DoubtError("a counterexample cannot be repeated", lines)
        return schedule_of(run)

    def _ends_alike(self, run: LockstepRun, found: Counterexample) -> bool:
        """Return whether each server of a run has the term, the commit index and the log of the last state."""
        ends: Any = found.states[-1].processes
        for name, server in zip(run.servers, (node_of(end).server for end in ends), strict=True):
            state = run.states[name]
            terms = [entry.term for entry in server.log.entries]
            if (state.term, state.commit, run.logs[name]) != (server.current_term, server.commit_index, terms):
                return False
        return True

    def _events(self, found: Counterexample) -> list[LockstepEvent]:
        names = self._library.names
        origins = Origins(keeps=self._problem.bounds.network is Network.DUPLICATING)
        for pid in range(len(names)):
            origins.add(BEGIN, self._steps.start(pid))
        events: list[LockstepEvent] = []
        for pid, move, input, step in self._moves(found):
            event = structs.replace(move.event, number=len(events) + 1, server=names[pid])
            if isinstance(input, Deliver):
                source, position = origins.take(input.message)
                event = structs.replace(event, sender=names[input.sender], source=source, position=position)
            events.append(event)
            if len(move.requests) > 1:
                events.append(LockstepEvent(len(events) + 1, "restart", names[pid]))
            if step is not None:
                origins.add(event.number, step)
        return events


def show_progress(show: Callable[[SearchProgress], None], progress: SearchProgress) -> None:
    """For the engines, the violation of a single server's property is an exception."""
    show(replace(progress, note=progress.note.replace(repr(RAISED), "a property of a single server")))


class Origins:
    """For each message, the events that have sent it, and its position there: lockstep names a message by these."""

    def __init__(self, keeps: bool) -> None:
        self._keeps = keeps
        self._origins: dict[Any, deque[tuple[int, int]]] = defaultdict(deque)

    def add(self, source: int, step: Step) -> None:
        counts: dict[int, int] = defaultdict(int)
        sends: Sequence[tuple[int, LibraryMessage]] = step.sends  # type: ignore[assignment]
        for to, message in sends:
            counts[to] += not message.hears_leader  # that one repeats the message before it
            self._origins[message].append((source, counts[to] - 1))

    def take(self, message: Any) -> tuple[int, int]:
        waiting = self._origins[message]
        return waiting[0] if self._keeps else waiting.popleft()
