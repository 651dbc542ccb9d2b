"""Test the adapter itself before judging its library, using short scripts that detect common adapter mistakes.

A mistake in an adapter can hide the library's bugs. For example, if a simulated crash keeps the server's memory, a
library that never writes to disk would pass all other tests.
"""

from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any, Literal, NamedTuple

from raftproof.common.wording import counted
from raftproof.judging.adapter.cluster import AdapterCluster
from raftproof.judging.adapter.liveness import Stall, run_liveness_test
from raftproof.judging.adapter.protocol import (
    Adapter,
    AdapterError,
    ClusterEvent,
    ClusterOptions,
    ClusterSetup,
    EventKind,
    StoppedError,
    ask_adapter,
    failure_text,
)
from raftproof.judging.adapter.replay import FinishedRun, Schedule
from raftproof.judging.adapter.reproductions.saved_schedules import describe_run
from raftproof.judging.adapter.schedule_labels import describe_event, describe_result
from raftproof.judging.adapter.schedules.macro_steps import campaign, complete, deliver_until_quiet
from raftproof.judging.adapter.tapes.interpreter import CRASH_POINTS
from raftproof.model import Network
from raftproof.oracle.errors import InconclusiveError, NoResponseError, UnknownStateError
from raftproof.oracle.trace_format import AppendEntries, Message, PreVote, PreVoteResponse, RequestVote, TraceStep
from raftspec import properties

ELECTION_ATTEMPTS = 5
HEARTBEAT_ROUNDS = 3


class WrongAnswerError(Exception):
    """Raised when an adapter fails one of the self-check's tests."""


class NotApplicableError(Exception):
    """Raised to skip a test of the self-check that needs an optional feature which the adapter lacks."""


FAILURES = (WrongAnswerError, AdapterError, StoppedError, UnknownStateError)


def expect(condition: object, otherwise: str, error: type[Exception] = WrongAnswerError) -> None:
    if not condition:
        raise error(otherwise)


class CheckedCluster(AdapterCluster):
    """A cluster for testing the adapter itself, which ends the test with an exception as soon as anything goes wrong.

    A violation raises WrongAnswerError, and an unsupported request raises InconclusiveError.
    """

    stall: Stall | None = None

    def execute(self, event: ClusterEvent, extra: Mapping[str, Any] | None = None) -> bool:
        is_executed = super().execute(event, extra)
        if self.violation is not None:
            last = self.executed[-1]
            where = describe_event(last.event, last.message)
            reason = failure_text(self.violation.reason, self.traceback)
            raise WrongAnswerError(f"{where}: violates {self.violation.requirement}: {reason}")
        if event.do in self.unsupported and event.do != "read":
            raise InconclusiveError(f"{event.do} is not supported: {self.unsupported[event.do]}")
        return is_executed

    def steps_of(self, do: EventKind, server: str, crash_after: int | None = None) -> list[TraceStep]:
        before = len(self.steps)
        self.execute_at(do, server, crash_after=crash_after)
        return self.steps[before:]

    def expect_progress(self, otherwise: str) -> None:
        self.stall = run_liveness_test(self, tests_leader=False)
        expect(self.violation is None, f"{otherwise}: {self.violation and self.violation.reason}")


class WorkingCluster(NamedTuple):
    """The starting point of most tests here: a cluster that has a leader and has committed an entry on all servers."""

    cluster: CheckedCluster
    leader: str
    followers: list[str]


class ProposedEntry(NamedTuple):
    """An undelivered AppendEntries that carries a newly proposed entry, together with that entry's data."""

    message: Message
    data: str | None


@dataclass
class QuestionScripts:
    """The tests of the self-check, with one method for each of the `QUESTIONS`.

    A test raises InconclusiveError if it cannot bring the cluster into the situation that it needs.
    """

    adapter: Adapter
    setup: ClusterSetup
    has_spares: bool
    latest: CheckedCluster | None = None
    can_commit: bool = True

    def begin(self, setup: ClusterSetup | None = None) -> CheckedCluster:
        self.latest = None  # if the next line fails, no earlier run is to blame
        self.latest = CheckedCluster(self.adapter, setup or self.setup, "properties")
        return self.latest

    def violating_schedule(self) -> Schedule | None:
        cluster = self.latest
        return FinishedRun(cluster, cluster.stall).schedule if cluster and cluster.violation else None

    def committed(self, setup: ClusterSetup | None = None) -> CheckedCluster:
        cluster = self.begin(setup)
        cluster.expect_progress("from the start")
        expect(cluster.running_leaders(), "there is no leader")
        return cluster

    def working(self) -> WorkingCluster:
        lack = "this question needs a cluster that commits an entry"
        expect(self.can_commit, lack, InconclusiveError)  # a stall takes long, so it is not repeated for each question
        try:
            cluster = self.committed()
        except FAILURES as error:
            self.can_commit = False
            raise InconclusiveError(lack) from error
        leader = cluster.running_leaders()[0]
        return WorkingCluster(cluster, leader, [server for server in cluster.servers if server != leader])

    def begin_again(self) -> None:
        first_terms = self.empty()
        with suppress(*FAILURES):  # the next question reports them
            self.committed()
        for server, term in self.empty().items():
            expect(term == first_terms.get(server), f"{server} starts with the term of an earlier run")

    def empty(self) -> dict[str, int]:
        """Check that all servers start without entries and votes, and return their terms."""
        response = ask_adapter(self.adapter, self.setup.request())
        expect(response.steps, f"no server starts: {response.error or response.unsupported}")
        states = {step.server: step.state for step in response.steps or () if step.event == "start"}
        for server, state in states.items():
            expect(not (state.vote or state.last), f"{server} starts with a vote or entries")
        return {server: state.term for server, state in states.items()}

    def deterministic(self) -> None:
        first, second = (map(step_in_words, self.working().cluster.steps) for _ in range(2))
        for one, other in zip(first, second, strict=False):
            expect(one == other, f"first {one}; then {other}")

    def data(self) -> None:
        cluster, leader, _ = self.working()
        first = proposal(cluster, leader).data
        second = proposal(cluster, leader).data
        expect(first != second, f"two different values both have the data {first!r}")

    def heartbeat(self) -> None:
        cluster, leader, followers = self.working()
        complete(deliver_until_quiet(cluster, cluster.servers))
        first = len(cluster.messages.sent)
        complete(pass_intervals(cluster, leader))
        receivers = {message.to for message in cluster.messages.sent[first:] if message.sender == leader}
        expect(receivers >= set(followers), "the leader does not send to each follower")

    def one_timer(self) -> None:
        fresh = self.begin()
        has_campaigned = vote_requests(fresh.steps_of("heartbeat", fresh.servers[0]))
        expect(not fresh.made_of_ticks, "the library owns its timers", NotApplicableError)
        expect(not has_campaigned, "a heartbeat timeout starts an election")
        cluster, leader, (follower, _) = self.working()
        term = cluster.states[leader].term
        cluster.steps_of("heartbeat", leader)
        expect(leader in cluster.running_leaders(), "a heartbeat timeout ends the leadership")
        expect(not vote_requests(cluster.steps_of("heartbeat", follower)), "a heartbeat timeout starts an election")
        for _ in range(ELECTION_ATTEMPTS):
            receivers = [message.to for message in vote_requests(cluster.steps_of("timeout", follower))]
            is_one_election = cluster.states[follower].term <= term + 1 and len(set(receivers)) == len(receivers)
            expect(is_one_election, "one election timeout starts two elections")
            term = max(term, cluster.states[follower].term)

    def new_leader(self) -> None:
        expect(
            replaces_leader(*self.working()), "the followers do not elect a new leader when the old leader is isolated"
        )

    def pre_vote(self) -> None:
        expect("pre_vote" in self.begin().can, 'the adapter does not declare "pre_vote"', NotApplicableError)
        cluster = self.begin(self.setup._replace(options=ClusterOptions(pre_vote=True)))
        with suppress(*FAILURES):  # the runs report a failure of the library, with its cause
            campaign(cluster, cluster.servers[0], cluster.servers)
        sent = cluster.messages.sent
        requests = {(message.sender, message.to, message.term) for message in sent if isinstance(message, PreVote)}
        grants = [message for message in sent if isinstance(message, PreVoteResponse) and message.granted]
        expect(grants, "no server grants a pre-vote in the first election", NotApplicableError)
        for grant in grants:
            problem = f"{grant.sender} grants a pre-vote for term {grant.term}, which {grant.to} has not asked for"
            expect((grant.to, grant.sender, grant.term) in requests, problem)

    def truncation(self) -> None:
        cluster, leader, followers = self.working()
        proposal(cluster, leader)
        expect(replaces_leader(cluster, leader, followers), "this question needs a leader change", InconclusiveError)
        cluster.expect_progress("after a leader change")

    def wrong_role(self) -> None:
        cluster, leader, followers = self.working()
        try:
            cluster.steps_of("propose", followers[0])
            cluster.steps_of("heartbeat", followers[0])
            cluster.steps_of("timeout", leader)
        except InconclusiveError as error:
            expect(not cluster.unsupported, str(error))
            raise

    def duplicate(self) -> None:
        cluster, leader, _ = self.working()
        expect(cluster.network is Network.DUPLICATING, f"the network is {cluster.network}", NotApplicableError)
        message = proposal(cluster, leader).message
        cluster.deliver(message)
        expect(cluster.executed[-1].steps, "the adapter reports no step for the first delivery", InconclusiveError)
        cluster.deliver(message)
        expect(cluster.executed[-1].steps, f"no step for the second delivery of {message}")

    def volatile(self) -> None:
        cluster, leader, _ = self.working()
        before = cluster.states[leader]
        reboot(cluster, leader)
        after = cluster.states[leader]
        # A library may restore its role from the disk, which is a deviation. But it then forgets the match indexes.
        remembers = (after.role, after.term, after.match) == (before.role, before.term, before.match)
        expect(not remembers, f"{leader} still leads after its restart")

    def durable(self) -> None:
        cluster, _, followers = self.working()
        for server in followers:  # the validator knows their votes and acknowledgements
            reboot(cluster, server)
        cluster.expect_progress("after the restart of the followers")

    def unsynced(self) -> None:
        for effects in range(CRASH_POINTS):
            cluster, leader, _ = self.working()
            expect("crash_after" in cluster.can, 'the adapter does not declare "crash_after"', NotApplicableError)
            last = cluster.states[leader].last
            sent = sum(len(step.sends) for step in cluster.steps_of("propose", leader, effects))
            try:
                cluster.steps_of("restart", leader)
            except WrongAnswerError:
                if cluster.states[leader].role != "leader" or cluster.states[leader].last > last:
                    raise  # otherwise the library leads on without its entry, which the runs report with its cause
            written = int(cluster.states[leader].last > last)
            expect(
                written + sent <= effects, f"crash_after {effects}: entries written: {written}, messages sent: {sent}"
            )

    def pending(self) -> None:
        expect("pending_writes" in self.begin().can, "the writes complete at once", NotApplicableError)
        cluster = self.begin(self.setup._replace(options=ClusterOptions(pending_writes=True)))
        cluster.hanging_disks.add("1")
        first_term = cluster.states["1"].term
        steps = cluster.steps_of("timeout", "1")
        if cluster.states["1"].term > first_term:  # a library may ask for pre-votes first
            is_written = any(step.pending or step.disk for step in steps)
            expect(is_written, '1 begins a term, but reports no "pending" write and no "disk"')
        cluster.hanging_disks.clear()
        cluster.expect_progress("with pending writes")
        expect(any(step.disk for step in cluster.steps), 'writes have completed, but no step reports its "disk"')
        cluster.hanging_disks.update(cluster.servers)
        cluster.steps_of("propose", cluster.running_leaders()[0])
        complete(deliver_until_quiet(cluster, cluster.servers))
        if not cluster.writers and "blocking_writes" in cluster.can:
            raise NotApplicableError("the library waits for its writes")
        expect(cluster.writers, "no server has a pending write after a proposal")
        server = max(cluster.writers, key=lambda writer: cluster.states[writer].last)
        last = cluster.states[server].last
        with suppress(WrongAnswerError):  # the runs report an early acknowledgement, with its cause
            cluster.reboot(server)
        expect(cluster.states[server].last < last, f"{server} restarts with entry {last}, whose write was pending")

    def ticking(self) -> CheckedCluster:
        expect("tick" in self.begin().can, 'the adapter does not declare "tick"', NotApplicableError)
        self.working()
        cluster = self.begin(self.setup._replace(options=ClusterOptions(ticks=True)))
        cluster.expect_progress("with ticks")
        return cluster

    def clock(self) -> None:
        first, second = (measure_timers(self.ticking()) for _ in range(2))
        expect(first == second, "the same seed gives different election timeouts")

    def options(self) -> None:
        declared = self.begin().declared_options
        expect(declared, 'the adapter declares no "options"', NotApplicableError)
        for name, values in declared.items():
            expect(len(set(values)) == len(values), f"the option {name} lists a value twice: {list(values)}")
        usual = list(map(step_in_words, self.working().cluster.steps))
        alone = [((name, value),) for name, values in declared.items() for value in values[1:]]
        together = tuple((name, values[-1]) for name, values in declared.items())
        for drawn in (*alone, together):
            is_unchanged = self.committed_with(drawn).declared_options == declared
            expect(is_unchanged, 'the declared "options" change with the values in begin')
        defaults = tuple((name, values[0]) for name, values in declared.items())
        for drawn, otherwise in (
            ((), "an option from an earlier run stays in effect"),
            (defaults, "a run with the first value of each option differs from a run without options"),
        ):
            expect(list(map(step_in_words, self.committed_with(drawn).steps)) == usual, otherwise)

    def committed_with(self, drawn: tuple[tuple[str, int], ...]) -> CheckedCluster:
        try:
            return self.committed(self.setup._replace(options=ClusterOptions(library=drawn)))
        except FAILURES as error:
            values = ", ".join(f"{name}={value}" for name, value in drawn)
            raise WrongAnswerError(f"with {values or 'the defaults again'}: {error}") from error

    def lagging(self) -> None:
        expect("apply" in self.begin().can, 'the adapter does not declare "apply"', NotApplicableError)
        self.working()
        cluster = self.begin(self.setup._replace(options=ClusterOptions(lagging_apply=True)))
        cluster.expect_progress('with "lagging_apply"')
        leader = cluster.running_leaders()[0]
        complete(deliver_until_quiet(cluster, cluster.servers))
        cluster.lagging.update(cluster.servers)
        before = dict(cluster.applied)
        cluster.steps_of("propose", leader)
        complete(pass_intervals(cluster, leader))
        for server, applied in cluster.applied.items():
            expect(applied == before[server], f"{server} applies entry {applied} without an apply request")
        expect(cluster.has_unapplied_entries(leader), "the commit index does not advance until apply")

    def spare(self) -> None:
        expect(self.has_spares, "the members are fixed", NotApplicableError)
        cluster = self.begin(self.setup.resized(len(self.setup.members), 1))
        spare = cluster.servers[-1]
        for _ in range(ELECTION_ATTEMPTS):
            steps = cluster.steps_of("timeout", spare)
            is_passive = cluster.states[spare].role == "follower" and not vote_requests(steps)
            expect(is_passive, f"server {spare} campaigns, although it has never been a member")


def measure_timers(cluster: CheckedCluster) -> list[tuple[str, str | None]]:
    """Check that the library's heartbeat interval and election timeout are as long as the adapter declares.

    Returns a pair for each event: the server, and the timer that fired or None. The caller compares the lists of two
    runs to check that the timers are deterministic.
    """
    clock = cluster.declared_clock
    assert clock is not None
    leader = cluster.running_leaders()[0]

    def tick_all() -> list[TraceStep]:
        return [step for server in list(cluster.clocks.order) for step in cluster.steps_of("tick", server)]

    first = len(cluster.messages.sent)
    for _ in range(clock.heartbeat_ticks):
        tick_all()
        complete(deliver_until_quiet(cluster, cluster.servers))
    senders = {message.sender for message in cluster.messages.sent[first:]}
    expect(leader in senders, f"the leader sends nothing in {counted(clock.heartbeat_ticks, 'tick')}")
    waiting = set(cluster.servers) - {leader}
    for ticks in range(1, clock.max_election_ticks + 1):
        campaigning = {step.server for step in tick_all() if step.event == "timeout"} & waiting
        longest_wait = ticks + clock.heartbeat_ticks - 1
        is_early = campaigning and longest_wait < clock.min_election_ticks
        expect(not is_early, f"a follower campaigns only {counted(longest_wait, 'tick')} after a heartbeat, or sooner")
        waiting -= campaigning
    expect(not waiting, f"a follower has not campaigned {clock.max_election_ticks} ticks after the last heartbeat")
    return [(executed.event.server, executed.fired_timer) for executed in cluster.executed]


def step_in_words(step: TraceStep) -> str:
    return f"{step} -> {describe_result(step)} to {', '.join(message.to for message in step.sends) or 'nobody'}"


def reboot(cluster: CheckedCluster, server: str) -> None:
    try:
        cluster.reboot(server)
    except InconclusiveError as error:
        expect(not cluster.unsupported, str(error), NotApplicableError)
        raise


def vote_requests(steps: list[TraceStep]) -> list[Message]:
    return [message for step in steps for message in step.sends if isinstance(message, RequestVote | PreVote)]


def pass_intervals(cluster: CheckedCluster, leader: str) -> Iterator[None]:
    """Run the cluster for a few heartbeat intervals, and yield after each event.

    Time passes on the followers too, because in some libraries they pull entries from the leader.
    """
    for server in HEARTBEAT_ROUNDS * sorted(cluster.servers, key=lambda server: server != leader):
        cluster.steps_of("heartbeat", server)
        yield
        yield from deliver_until_quiet(cluster, cluster.servers)


def proposal(cluster: CheckedCluster, leader: str) -> ProposedEntry:
    """Propose a value to the leader, and return the AppendEntries that carries it, without delivering that message."""
    complete(deliver_until_quiet(cluster, cluster.servers))
    cluster.steps_of("propose", leader)
    for _ in pass_intervals(cluster, leader):
        for message in cluster.messages.waiting:
            if isinstance(message, AppendEntries) and message.entries:
                return ProposedEntry(message, message.entries[-1].data)
    raise InconclusiveError("the leader sends no entry after propose and heartbeat")


def replaces_leader(cluster: CheckedCluster, leader: str, followers: list[str]) -> bool:
    for server in followers * ELECTION_ATTEMPTS:
        cluster.steps_of("timeout", server)
        complete(deliver_until_quiet(cluster, followers))
        if cluster.running_leaders()[0] != leader:
            return True
    for server in followers:  # unlike the timeouts above, a campaign also waits for late votes
        campaign(cluster, server, followers)
        if cluster.running_leaders()[0] != leader:
            return True
    return False


class Question(NamedTuple):
    """One test of the adapter, which the report shows as a question: "Does a restart keep term, vote and log?".

    `script` runs the test, and `advice` tells the user how to fix the adapter if it fails.
    """

    script: Callable[[QuestionScripts], object]
    text: str
    advice: str


WITHOUT_DISK = (
    """If the library has no disk, set unsupported = {"crash": "the library has no disk"}, and omit "crash_after\""""
)

LOST_WRITE = properties.ACKNOWLEDGED_WRITES_ARE_NEVER_LOST.name

LOST_WRITE_ADVICE = (
    "acknowledge a write only if its client is told that it is committed. If your adapter does so, then the library "
    "has a bug, and the whole suite of `raftproof judge adapter` shows its cause"
)
"""The advice for any self-check test that ends with a lost write, for which the test's own advice would mislead."""

QUESTIONS = (
    Question(
        QuestionScripts.begin_again,
        "Does begin start an empty cluster each time?",
        "delete all servers, disks and messages; count indexes from the end of the library's bootstrap",
    ),
    Question(
        QuestionScripts.one_timer,
        "Does a timeout fire only its own timer, once?",
        "advance the clock only to the deadline of that timer; if the library owns its timers, implement only tick",
    ),
    Question(
        QuestionScripts.committed,
        "Does a cluster without faults commit an entry?",
        "let the server finish all its work in each request; then report its state, its log and all messages",
    ),
    Question(
        QuestionScripts.deterministic,
        "Do the same requests give the same steps?",
        "derive all random numbers from the run's seed, replace clocks and threads, and never let a set decide "
        "the order of messages",
    ),
    Question(
        QuestionScripts.data,
        "Do different values have different data?",
        "report the proposed value, or a command that contains it, as the data of the entry",
    ),
    Question(
        QuestionScripts.heartbeat,
        "Does heartbeat reach all followers?",
        "advance the leader's clock by a whole heartbeat interval; if a failure detector replaces the heartbeats, "
        "send its pings as messages of the type Other",
    ),
    Question(
        QuestionScripts.new_leader,
        "Does timeout work after a server has heard a leader?",
        "run the whole suite, which shows why a majority elects no leader, and then make sure that timeout "
        "advances the server's clock until its election timeout and the leader's lease have expired",
    ),
    Question(
        QuestionScripts.pre_vote,
        "Does a granted pre-vote carry the term of its request?",
        "report a granted PreVoteResponse with the term of the PreVote that it answers, not with the voter's own term",
    ),
    Question(
        QuestionScripts.truncation,
        "Are overwritten entries reported?",
        "compare the whole log with the last reported one: keep is the length of their common prefix",
    ),
    Question(
        QuestionScripts.wrong_role,
        "Is a request for another role harmless?",
        'respond to a refusal such as "not leader" with "steps": [], not with error or unsupported',
    ),
    Question(
        QuestionScripts.duplicate,
        "Does a repeated message arrive?",
        "keep messages after their delivery and report each receive, or declare an unordered network",
    ),
    Question(
        QuestionScripts.durable,
        "Does a restart keep term, vote and log?",
        "store all three on the server's disk, load them in restart, and connect the new server. " + WITHOUT_DISK,
    ),
    Question(
        QuestionScripts.volatile,
        "Does a crash forget the state in memory?",
        "delete the server in crash; in restart, create a new one from the disk alone. " + WITHOUT_DISK,
    ),
    Question(
        QuestionScripts.unsynced,
        "Does a crash within a step forget unsynced data?",
        "drop all writes and messages after the first K, even if K = 0; the disk must be a copy of the data",
    ),
    Question(
        QuestionScripts.pending,
        "Does a crash lose the pending writes?",
        'report "pending" and "disk"; change the disk only when a write is stored, and start from that disk alone',
    ),
    Question(
        QuestionScripts.options,
        "Does a cluster commit with each declared option value?",
        "declare only values that are valid in every combination, the default first, and reset all options in begin",
    ),
    Question(
        QuestionScripts.lagging,
        "Do committed entries wait for apply, and does apply apply them?",
        'with "lagging_apply", queue committed entries; in apply, apply the oldest one and report it as "applied"',
    ),
    Question(
        QuestionScripts.spare,
        "Does a new server wait until it is added?",
        'start each of the "spares" like a server that joins: without members, or as a non-voter',
    ),
    Question(
        QuestionScripts.clock,
        "Do ticks drive the timers as the clock declares?",
        'with "ticks", pass on each tick and leave the timers alone; derive the election timeouts from the seed',
    ),
)


@dataclass(frozen=True)
class QuestionResult:
    """The result of one test of the self-check. `name` is the name of its method in `QuestionScripts`."""

    name: str
    question: str
    answer: Literal["yes", "no", "known", "not_asked", "not_applicable"]
    """The test's outcome. It is "known" if a bug that the baseline lists has ended the test's run."""
    reason: str = ""
    advice: str = ""
    schedule: tuple[str, ...] = ()
    """If the answer is "no", the steps of the question's last run, in words."""


def run_self_check(
    adapter: Adapter,
    setup: ClusterSetup,
    has_spares: bool,
    is_known: Callable[[Schedule], bool] | None = None,
    observe: Callable[[AdapterCluster], None] = lambda _: None,
) -> Iterator[QuestionResult]:
    """Test the adapter itself on a cluster of three servers, and yield the result of each test.

    A test can also fail because of a library bug that the user already knows. `is_known` recognises such a run, so that
    the adapter is not blamed. `observe` gets the last cluster of each test. Raises NoResponseError if the adapter stops
    responding.
    """
    scripts = QuestionScripts(adapter, setup.resized(3), has_spares)
    for script, text, advice in QUESTIONS:
        result = partial(QuestionResult, script.__name__, text)
        scripts.latest = None
        try:
            script(scripts)
        except NoResponseError:
            raise
        except FAILURES as error:
            schedule = scripts.violating_schedule()
            if schedule and is_known and is_known(schedule):
                yield result("known", str(error))
            else:
                cluster = scripts.latest
                loses_write = cluster and cluster.violation and cluster.violation.requirement == LOST_WRITE
                steps = describe_run(cluster) if cluster else ()
                yield result("no", str(error), LOST_WRITE_ADVICE if loses_write else advice, steps)
        except InconclusiveError as error:
            yield result("not_asked", str(error))
        except NotApplicableError as error:
            yield result("not_applicable", str(error))
        else:
            yield result("yes")
        if scripts.latest:
            observe(scripts.latest)
