"""`--check-adapter`: short scripts that find the usual mistakes of an adapter.

Many of these mistakes only hide behaviour from the validator, so random runs would be accepted.
"""

import time
from collections.abc import Callable, Collection, Iterator
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Literal, NamedTuple

from raftproof.adapter.cluster import LockstepRun
from raftproof.adapter.network import SentMessage
from raftproof.adapter.protocol import (
    Adapter,
    AdapterError,
    EventKind,
    LockstepEvent,
    StoppedError,
    ask_adapter,
)
from raftproof.adapter.recovery import deliver_all, recovers
from raftproof.adapter.schedules.events import MAX_CRASH_AFTER
from raftproof.judgement import Details, Judgement, Violation
from raftproof.model import Network
from raftproof.oracle.errors import InconclusiveError, UnknownStateError
from raftproof.oracle.steps import AppendEntries, TraceStep

SERVERS = ["1", "2", "3"]
SEED = 1

ELECTION_ROUNDS = 5


class WrongAnswerError(Exception):
    """Raised when an adapter fails a question."""


class NotApplicableError(Exception):
    """Raised for a question about an optional ability that the adapter does not declare."""


FAILURES = (WrongAnswerError, AdapterError, StoppedError, UnknownStateError)


def expect(condition: object, otherwise: str, error: type[Exception] = WrongAnswerError) -> None:
    if not condition:
        raise error(otherwise)


class ScriptedRun(LockstepRun):
    """A run that raises WrongAnswerError for a rejected step, and InconclusiveError for an unsupported request."""

    def execute(self, event: LockstepEvent) -> bool:
        has_effect = super().execute(event)
        found = self.rejection
        if found is not None:
            raise WrongAnswerError(f"{found.event}: breaks {found.rule}: {found.reason}")
        if event.do in self.unsupported:
            raise InconclusiveError(f"{event.do} is not supported: {self.unsupported[event.do]}")
        return has_effect

    def steps_of(self, do: EventKind, server: str, crash_after: int | None = None) -> list[TraceStep]:
        before = len(self.trace)
        self.execute(LockstepEvent(self.next_number, do, server, crash_after=crash_after))
        return self.trace[before:]


class WorkingCluster(NamedTuple):
    """A run in which all servers have committed an entry."""

    run: ScriptedRun
    leader: str
    followers: list[str]


class ProposedEntry(NamedTuple):
    """A waiting message with a newly proposed entry, and the data of this entry."""

    sent: SentMessage
    data: str | None


@dataclass
class Scripts:
    """The scripts of the questions. They raise InconclusiveError if they cannot reach the situation to ask about."""

    adapter: Adapter
    network: Network | None
    allow: Collection[str]

    def begin(self) -> ScriptedRun:
        return ScriptedRun(self.adapter, SERVERS, SEED, self.network, allow=self.allow)

    def committed(self) -> ScriptedRun:
        run = self.begin()
        expect(recovers(run) and run.leaders, "the servers do not elect a leader and all commit its entry")
        return run

    def working(self) -> WorkingCluster:
        try:
            run = self.committed()
        except FAILURES as error:
            raise InconclusiveError("it needs a cluster that commits an entry") from error
        leader = run.leaders[0]
        return WorkingCluster(run, leader, [server for server in SERVERS if server != leader])

    def begin_again(self) -> None:
        self.empty()
        with suppress(*FAILURES):  # the next question reports them
            self.committed()
        self.empty()

    def empty(self) -> None:
        response = ask_adapter(self.adapter, {"do": "begin", "servers": SERVERS, "seed": SEED})
        expect(response.steps, f"no server starts: {response.error or response.unsupported}")
        for step in response.steps or ():
            if step.event == "start":
                expect(not (step.state.term or step.state.last), f"{step.server} starts with a term or entries")

    def specified(self) -> None:
        for difference in self.working().run.validator.deviations.values():
            expect(difference.is_allowed, str(difference))

    def deterministic(self) -> None:
        first = self.working().run.descriptions.values()
        second = self.working().run.descriptions.values()
        for one, other in zip(first, second, strict=False):
            expect(one == other, f"first {one}; then {other}")

    def data(self) -> None:
        run, leader, _ = self.working()
        first = proposal(run, leader).data
        second = proposal(run, leader).data
        expect(first != second, f"two different values both have the data {first!r}")

    def heartbeat(self) -> None:
        run, leader, followers = self.working()
        receivers = {message.to for step in run.steps_of("heartbeat", leader) for message in step.sends}
        expect(receivers >= set(followers), "the leader does not send to each follower")

    def new_leader(self) -> None:
        expect(replaces_leader(*self.working()), "the followers of an isolated leader elect no new one")

    def truncation(self) -> None:
        run, leader, followers = self.working()
        proposal(run, leader)
        expect(replaces_leader(run, leader, followers), "it needs a second leader", InconclusiveError)
        expect(recovers(run), "the old leader does not commit the entries of the new one")

    def wrong_role(self) -> None:
        run, leader, followers = self.working()
        try:
            run.steps_of("propose", followers[0])
            run.steps_of("heartbeat", followers[0])
            run.steps_of("timeout", leader)
        except InconclusiveError as error:
            expect(not run.unsupported, str(error))
            raise

    def duplicate(self) -> None:
        run, leader, _ = self.working()
        expect(run.network is Network.DUPLICATING, f"the network is {run.network}", NotApplicableError)
        sent = proposal(run, leader).sent
        expect(run.execute(sent.delivery(run.next_number)), "the first delivery has no step", InconclusiveError)
        expect(run.execute(sent.delivery(run.next_number)), f"no step for the second delivery of {sent.message}")

    def volatile(self) -> None:
        run, leader, _ = self.working()
        run.steps_of("crash", leader)
        run.steps_of("restart", leader)
        expect(leader not in run.leaders, f"{leader} still leads after its restart")

    def durable(self) -> None:
        run, _, followers = self.working()
        for server in followers:  # the validator knows their votes and acknowledgements
            run.steps_of("crash", server)
            run.steps_of("restart", server)
        expect(recovers(run), "the restarted servers commit no new entry")

    def unsynced(self) -> None:
        for effects in range(MAX_CRASH_AFTER):
            run, leader, _ = self.working()
            expect(run.can_crash_within, 'the response to begin has no "can": ["crash_after"]', NotApplicableError)
            last = run.states[leader].last
            sent = sum(len(step.sends) for step in run.steps_of("propose", leader, effects))
            run.steps_of("restart", leader)
            written = int(run.states[leader].last > last)
            expect(
                written + sent <= effects, f"crash_after {effects}: entries written: {written}, messages sent: {sent}"
            )


def proposal(run: ScriptedRun, leader: str) -> ProposedEntry:
    """Propose a value, and let the leader send it."""
    deliver_all(run)
    run.steps_of("propose", leader)
    run.steps_of("heartbeat", leader)
    for sent in run.messages.waiting:
        if isinstance(sent.message, AppendEntries) and sent.message.entries:
            return ProposedEntry(sent, sent.message.entries[-1].data)
    raise InconclusiveError("the leader sends no entry after propose and heartbeat")


def replaces_leader(run: ScriptedRun, leader: str, followers: list[str]) -> bool:
    for server in followers * ELECTION_ROUNDS:
        run.steps_of("timeout", server)
        deliver_all(run, isolated=leader)
        if run.leaders[0] != leader:
            return True
    return False


class Question(NamedTuple):
    """A question, and the advice for an adapter that fails it."""

    script: Callable[[Scripts], object]
    text: str
    advice: str


QUESTIONS = (
    Question(
        Scripts.begin_again,
        "Does begin start an empty cluster each time?",
        "delete all servers, disks and messages; count terms and indexes from the end of the library's bootstrap",
    ),
    Question(
        Scripts.committed,
        "Does a cluster without faults commit an entry?",
        "let the server finish all its work in each request; then report its state, its log and all messages",
    ),
    Question(
        Scripts.specified,
        "Are the steps without faults in the specification?",
        "report the state after the step, and count indexes from 1; if the library itself differs, use --allow",
    ),
    Question(
        Scripts.deterministic,
        "Do the same requests give the same steps?",
        "seed all random numbers in begin, replace clocks and threads, and sort messages by receiver",
    ),
    Question(
        Scripts.data,
        "Do different values have different data?",
        "report the proposed value, or its hash, as the data of the entry",
    ),
    Question(
        Scripts.heartbeat,
        "Does heartbeat reach all followers?",
        "advance the leader's clock by a whole heartbeat interval",
    ),
    Question(
        Scripts.new_leader,
        "Does timeout work after a server has heard a leader?",
        "advance the server's clock until its election timeout and the leader's lease have expired",
    ),
    Question(
        Scripts.truncation,
        "Are overwritten entries reported?",
        "compare the whole log with the last reported one: keep is the length of their common prefix",
    ),
    Question(
        Scripts.wrong_role,
        "Is a request for another role harmless?",
        'respond to a refusal such as "not leader" with "steps": [], not with error or unsupported',
    ),
    Question(
        Scripts.duplicate,
        "Does a repeated message arrive?",
        "keep messages after their delivery and report each receive, or name the network unordered",
    ),
    Question(
        Scripts.durable,
        "Does a restart keep term, vote and log?",
        "store all three on the server's disk, load them in restart, and connect the new server",
    ),
    Question(
        Scripts.volatile,
        "Does a crash forget the state in memory?",
        "delete the server in crash; in restart, create a new one from the disk alone",
    ),
    Question(
        Scripts.unsynced,
        "Does a crash within a step forget unsynced data?",
        "drop all writes and messages after the first K, also for K = 0; the disk must be a copy of the data",
    ),
)


@dataclass(frozen=True)
class QuestionResult:
    """The answer to one of QUESTIONS. `name` is that of its script."""

    name: str
    question: str
    answer: Literal["yes", "no", "not_asked", "not_applicable"]
    reason: str = ""
    advice: str = ""

    def __str__(self) -> str:
        texts = {
            "yes": "yes",
            "no": f"NO: {self.reason}\n    advice: {self.advice}",
            "not_asked": f"NOT ASKED: {self.reason}",
            "not_applicable": f"does not apply: {self.reason}",
        }
        return f"{self.question} {texts[self.answer]}"


@dataclass(frozen=True)
class AdapterCheckDetails(Details):
    """The result of each question."""

    questions: tuple[QuestionResult, ...]

    def lines(self) -> Iterator[str]:
        return (f"  {result}" for result in self.questions)


class AdapterJudgement(Judgement):
    """`checked` counts the passed questions, `details` has the result of each, `violation` the first failure."""

    def _lines(self) -> Iterator[str]:
        passed = f"{self.checked} of {len(QUESTIONS)} questions passed"
        yield f"{self.verdict.upper()}: {self.subject}: {passed} ({self.seconds:.1f} s)"
        yield from self.details.lines()


def check_adapter(adapter: Adapter, network: Network | None = None, allow: Collection[str] = ()) -> Judgement:
    """Ask all questions. The answer is reject if one fails, else inconclusive if one that applies could not be asked.

    Raises AdapterError if the first response is invalid.
    """
    started = time.monotonic()
    scripts = Scripts(adapter, network, allow)
    try:
        scripts.begin()
    except InconclusiveError as error:  # each question would wait as long
        why = f"{error}; does the adapter flush its output after each line?"
        return Judgement(
            adapter.name, 0, "questions", "the protocol", inconclusive_reason=why, seconds=time.monotonic() - started
        )
    results = []
    rejection = None
    why = ""
    for number, (script, text, advice) in enumerate(QUESTIONS, 1):
        result = partial(QuestionResult, script.__name__, text)
        try:
            script(scripts)
            results.append(result("yes"))
        except FAILURES as error:
            results.append(result("no", str(error), advice))
            rejection = rejection or Violation(f"question {number}", text, "Adapter", str(error))
        except InconclusiveError as error:
            results.append(result("not_asked", str(error)))
            why = why or str(error)
        except NotApplicableError as error:
            results.append(result("not_applicable", str(error)))
    passed = sum(each.answer == "yes" for each in results)
    seconds = time.monotonic() - started
    return AdapterJudgement(
        adapter.name,
        passed,
        "questions",
        "the protocol",
        violation=rejection,
        inconclusive_reason=why,
        details=AdapterCheckDetails(tuple(results)),
        seconds=seconds,
    )
