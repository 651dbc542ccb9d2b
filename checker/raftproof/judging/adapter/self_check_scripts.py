"""The scripts with which `self_check` answers its questions about an adapter."""

from collections.abc import Collection, Iterator
from contextlib import suppress
from dataclasses import dataclass
from typing import NamedTuple

from raftproof.common.wording import counted
from raftproof.judging.adapter.cluster import AdapterCluster
from raftproof.judging.adapter.liveness import Stall, run_liveness_test
from raftproof.judging.adapter.liveness.quorums import must_recover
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
from raftproof.judging.adapter.schedule_labels import describe_event
from raftproof.judging.adapter.schedules.macro_steps import campaign, complete, deliver_until_quiet
from raftproof.judging.adapter.self_check_diagnoses import Diagnosis, find_endless_exchange, repeat_run, step_in_words
from raftproof.judging.adapter.tapes.interpreter import CRASH_POINTS
from raftproof.model import Network
from raftproof.oracle.errors import InconclusiveError, UnknownStateError
from raftproof.oracle.trace_format import AppendEntries, Message, PreVote, PreVoteResponse, RequestVote, TraceStep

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


def require_capability(cluster: AdapterCluster, name: str) -> None:
    expect(name in cluster.support.can, f'the adapter does not declare "{name}"', NotApplicableError)


def require_no_problem(cluster: AdapterCluster, event: ClusterEvent, _: bool) -> None:
    """End a test with WrongAnswerError after a violation, and with InconclusiveError after an unsupported request."""
    record, unsupported = cluster.record, cluster.support.unsupported
    if record.violation is not None:
        last = record.executed[-1]
        where = describe_event(last.event, last.message)
        reason = failure_text(record.violation.reason, record.traceback)
        raise WrongAnswerError(f"{where}: violates {record.violation.requirement}: {reason}")
    if event.do in unsupported and event.do != "read":
        raise InconclusiveError(f"{event.do} is not supported: {unsupported[event.do]}")


def steps_of(cluster: AdapterCluster, do: EventKind, server: str, crash_after: int | None = None) -> list[TraceStep]:
    before = len(cluster.record.steps)
    cluster.execute_at(do, server, crash_after=crash_after)
    return cluster.record.steps[before:]


class WorkingCluster(NamedTuple):
    """The starting point of most tests here: a cluster that has a leader and has committed an entry on all servers."""

    cluster: AdapterCluster
    leader: str
    followers: list[str]


class ProposedEntry(NamedTuple):
    """An undelivered AppendEntries that carries a newly proposed entry, together with that entry's data."""

    message: Message
    data: str | None


@dataclass
class QuestionScripts:
    """The tests of the self-check, with one method for each of `self_check.QUESTIONS`.

    A test raises InconclusiveError if it cannot bring the cluster into the situation that it needs.

    Attributes:
        excused: The duties and guards that the user accepts or the design waives. No test insists on them.
        nondeterminism: The first difference between a test's run and a repetition of that run.
        endless_exchange: The first endless exchange of messages that has kept a test's cluster from making progress.
    """

    adapter: Adapter
    setup: ClusterSetup
    has_spares: bool
    excused: Collection[str] = ()
    latest: AdapterCluster | None = None
    stall: Stall | None = None
    can_commit: bool = True
    nondeterminism: Diagnosis | None = None
    endless_exchange: Diagnosis | None = None

    def forget_run(self) -> None:
        self.latest = self.stall = None

    def begin(self, setup: ClusterSetup | None = None) -> AdapterCluster:
        self.forget_run()  # if the next line fails, no earlier run is to blame
        self.latest = AdapterCluster(self.adapter, setup or self.setup, "properties", after_event=require_no_problem)
        return self.latest

    def expect_progress(self, cluster: AdapterCluster, otherwise: str) -> None:
        self.stall = run_liveness_test(cluster, tests_leader=False)
        violation = cluster.record.violation
        expect(violation is None, f"{otherwise}: {violation and violation.reason}")

    def violating_schedule(self) -> Schedule | None:
        cluster = self.latest
        return FinishedRun(cluster, self.stall).schedule if cluster and cluster.record.violation else None

    def diagnose_run(self, lacks_progress: bool) -> str:
        """Repeat the latest run, and name the fault that makes its result meaningless, or return "" if there is none.

        `deterministic` and `comes_to_rest` report these faults.
        """
        if self.latest and not self.nondeterminism:
            with suppress(AdapterError):  # the adapter has refused to begin, which the test itself reports
                repetition, self.nondeterminism = repeat_run(self.adapter, self.latest.record)
                if lacks_progress and not self.nondeterminism and (exchange := find_endless_exchange(repetition)):
                    self.endless_exchange = self.endless_exchange or exchange
                    return "an endless exchange of messages has disturbed its run"
        return "the library behaves differently in two equal runs" if self.nondeterminism else ""

    def fail_with(self, diagnosis: Diagnosis | None) -> None:
        if diagnosis:
            self.latest = diagnosis.cluster
            raise WrongAnswerError(diagnosis.text)

    def committed(self, setup: ClusterSetup | None = None) -> AdapterCluster:
        cluster = self.begin(setup)
        self.expect_progress(cluster, "from the start")
        expect(cluster.record.running_leaders(), "there is no leader")
        return cluster

    def working(self) -> WorkingCluster:
        lack = "this question needs a cluster that commits an entry"
        expect(self.can_commit, lack, InconclusiveError)  # a stall takes long, so it is not repeated for each question
        try:
            cluster = self.committed()
        except FAILURES as error:
            self.can_commit = False
            raise InconclusiveError(lack) from error
        leader = cluster.record.running_leaders()[0]
        return WorkingCluster(cluster, leader, [server for server in cluster.servers if server != leader])

    def require_failover(self) -> None:
        """Skip a test in which two of the three servers must elect a leader, unless the contract guarantees that."""
        cluster = self.begin()
        is_required = must_recover(cluster.record, frozenset(cluster.servers[1:]))
        expect(is_required, "the design needs all three servers to elect a leader", NotApplicableError)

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
        self.fail_with(self.nondeterminism)

    def comes_to_rest(self) -> None:
        """Fail if an endless exchange of messages does harm. Some libraries poll without a pause, which is correct."""
        self.fail_with(self.endless_exchange)
        cluster, leader, _ = self.working()
        exchange = None
        is_growing = False
        with suppress(*FAILURES):  # the runs report a failure of the library, with its cause
            for do in ("propose", "read", "heartbeat"):
                steps_of(cluster, do, leader)
                exchange = exchange or find_endless_exchange(cluster)
            is_growing = exchange is not None and is_flood_growing(cluster, leader)
        if exchange and not (is_growing or "tick" in cluster.support.cannot):
            raise NotApplicableError(f"{exchange.text} It has disturbed no other question.")
        self.fail_with(exchange)

    def data(self) -> None:
        cluster, leader, _ = self.working()
        first = proposal(cluster, leader).data
        second = proposal(cluster, leader).data
        expect(first != second, f"two different values both have the data {first!r}")

    def heartbeat(self) -> None:
        expect("send-heartbeats" not in self.excused, "the leader need not send heartbeats", NotApplicableError)
        cluster, leader, followers = self.working()
        complete(deliver_until_quiet(cluster, cluster.servers))
        first = len(cluster.messages.sent)
        complete(pass_intervals(cluster, leader))
        receivers = {message.to for message in cluster.messages.sent[first:] if message.sender == leader}
        expect(receivers >= set(followers), "the leader does not send to each follower")

    def one_timer(self) -> None:
        fresh = self.begin()
        has_campaigned = vote_requests(steps_of(fresh, "heartbeat", fresh.servers[0]))
        expect(not fresh.support.made_of_ticks, "the library owns its timers", NotApplicableError)
        expect(not has_campaigned, "a heartbeat timeout starts an election")
        cluster, leader, (follower, _) = self.working()
        term = cluster.record.states[leader].term
        steps_of(cluster, "heartbeat", leader)
        expect(leader in cluster.record.running_leaders(), "a heartbeat timeout ends the leadership")
        expect(not vote_requests(steps_of(cluster, "heartbeat", follower)), "a heartbeat timeout starts an election")
        for _ in range(ELECTION_ATTEMPTS):
            receivers = [message.to for message in vote_requests(steps_of(cluster, "timeout", follower))]
            is_one_term = cluster.record.states[follower].term <= term + 1 or "skip-terms" in self.excused
            is_one_election = is_one_term and len(set(receivers)) == len(receivers)
            expect(is_one_election, "one election timeout starts two elections")
            term = max(term, cluster.record.states[follower].term)

    def new_leader(self) -> None:
        self.require_failover()
        expect(
            replaces_leader(*self.working()), "the followers do not elect a new leader when the old leader is isolated"
        )

    def pre_vote(self) -> None:
        require_capability(self.begin(), "pre_vote")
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
        self.require_failover()
        cluster, leader, followers = self.working()
        proposal(cluster, leader)
        expect(replaces_leader(cluster, leader, followers), "this question needs a leader change", InconclusiveError)
        self.expect_progress(cluster, "after a leader change")

    def wrong_role(self) -> None:
        cluster, leader, followers = self.working()
        try:
            steps_of(cluster, "propose", followers[0])
            steps_of(cluster, "heartbeat", followers[0])
            steps_of(cluster, "timeout", leader)
        except InconclusiveError as error:
            expect(not cluster.support.unsupported, str(error))
            raise

    def duplicate(self) -> None:
        cluster, leader, _ = self.working()
        expect(
            cluster.support.network is Network.DUPLICATING,
            f"the network is {cluster.support.network}",
            NotApplicableError,
        )
        message = proposal(cluster, leader).message
        cluster.deliver(message)
        expect(
            cluster.record.executed[-1].steps, "the adapter reports no step for the first delivery", InconclusiveError
        )
        cluster.deliver(message)
        expect(cluster.record.executed[-1].steps, f"no step for the second delivery of {message}")

    def volatile(self) -> None:
        cluster, leader, _ = self.working()
        before = cluster.record.states[leader]
        reboot(cluster, leader)
        after = cluster.record.states[leader]
        # A library may restore its role from the disk, which is a deviation. But it then forgets the match indexes.
        remembers = (after.role, after.term, after.match) == (before.role, before.term, before.match)
        expect(not remembers, f"{leader} still leads after its restart")

    def durable(self) -> None:
        cluster, _, followers = self.working()
        for server in followers:  # the validator knows their votes and acknowledgements
            reboot(cluster, server)
        self.expect_progress(cluster, "after the restart of the followers")

    def unsynced(self) -> None:
        for effects in range(CRASH_POINTS):
            cluster, leader, _ = self.working()
            require_capability(cluster, "crash_after")
            last = cluster.record.states[leader].last
            sent = sum(len(step.sends) for step in steps_of(cluster, "propose", leader, effects))
            try:
                steps_of(cluster, "restart", leader)
            except WrongAnswerError:
                if cluster.record.states[leader].role != "leader" or cluster.record.states[leader].last > last:
                    raise  # otherwise the library leads on without its entry, which the runs report with its cause
            written = int(cluster.record.states[leader].last > last)
            expect(
                written + sent <= effects, f"crash_after {effects}: entries written: {written}, messages sent: {sent}"
            )

    def pending(self) -> None:
        expect("pending_writes" in self.begin().support.can, "the writes complete at once", NotApplicableError)
        cluster = self.begin(self.setup._replace(options=ClusterOptions(pending_writes=True)))
        cluster.faults.hanging_disks.add("1")
        first_term = cluster.record.states["1"].term
        steps = steps_of(cluster, "timeout", "1")
        if cluster.record.states["1"].term > first_term:  # a library may ask for pre-votes first
            is_written = any(step.pending or step.disk for step in steps)
            expect(is_written, '1 begins a term, but reports no "pending" write and no "disk"')
        cluster.faults.hanging_disks.clear()
        self.expect_progress(cluster, "with pending writes")
        expect(any(step.disk for step in cluster.record.steps), 'writes have completed, but no step reports its "disk"')
        cluster.faults.hanging_disks.update(cluster.servers)
        steps_of(cluster, "propose", cluster.record.running_leaders()[0])
        complete(deliver_until_quiet(cluster, cluster.servers))
        if not cluster.record.writers and "blocking_writes" in cluster.support.can:
            raise NotApplicableError("the library waits for its writes")
        expect(cluster.record.writers, "no server has a pending write after a proposal")
        server = max(cluster.record.writers, key=lambda writer: cluster.record.states[writer].last)
        last = cluster.record.states[server].last
        with suppress(WrongAnswerError):  # the runs report an early acknowledgement, with its cause
            cluster.reboot(server)
        expect(
            cluster.record.states[server].last < last, f"{server} restarts with entry {last}, whose write was pending"
        )

    def ticking(self) -> AdapterCluster:
        require_capability(self.begin(), "tick")
        self.working()
        cluster = self.begin(self.setup._replace(options=ClusterOptions(ticks=True)))
        self.expect_progress(cluster, "with ticks")
        return cluster

    def clock(self) -> None:
        check_timers(self.ticking(), self.excused)

    def options(self) -> None:
        declared = self.begin().support.declared_options
        expect(declared, 'the adapter declares no "options"', NotApplicableError)
        for name, values in declared.items():
            expect(len(set(values)) == len(values), f"the option {name} lists a value twice: {list(values)}")
        usual = list(map(step_in_words, self.working().cluster.record.steps))
        alone = [((name, value),) for name, values in declared.items() for value in values[1:]]
        together = tuple((name, values[-1]) for name, values in declared.items())
        for drawn in (*alone, together):
            is_unchanged = self.committed_with(drawn).support.declared_options == declared
            expect(is_unchanged, 'the declared "options" change with the values in begin')
        defaults = tuple((name, values[0]) for name, values in declared.items())
        for drawn, otherwise in (
            ((), "an option from an earlier run stays in effect"),
            (defaults, "a run with the first value of each option differs from a run without options"),
        ):
            expect(list(map(step_in_words, self.committed_with(drawn).record.steps)) == usual, otherwise)

    def committed_with(self, drawn: tuple[tuple[str, int], ...]) -> AdapterCluster:
        try:
            return self.committed(self.setup._replace(options=ClusterOptions(library=drawn)))
        except FAILURES as error:
            values = ", ".join(f"{name}={value}" for name, value in drawn)
            raise WrongAnswerError(f"with {values or 'the defaults again'}: {error}") from error

    def lagging(self) -> None:
        require_capability(self.begin(), "apply")
        self.working()
        cluster = self.begin(self.setup._replace(options=ClusterOptions(lagging_apply=True)))
        self.expect_progress(cluster, 'with "lagging_apply"')
        leader = cluster.record.running_leaders()[0]
        complete(deliver_until_quiet(cluster, cluster.servers))
        cluster.faults.lagging.update(cluster.servers)
        before = dict(cluster.record.applied)
        steps_of(cluster, "propose", leader)
        complete(pass_intervals(cluster, leader))
        for server, applied in cluster.record.applied.items():
            expect(applied == before[server], f"{server} applies entry {applied} without an apply request")
        expect(cluster.record.has_unapplied_entries(leader), "the commit index does not advance until apply")

    def spare(self) -> None:
        expect(self.has_spares, "the members are fixed", NotApplicableError)
        cluster = self.begin(self.setup.resized(len(self.setup.members), 1))
        spare = cluster.servers[-1]
        for _ in range(ELECTION_ATTEMPTS):
            steps = steps_of(cluster, "timeout", spare)
            is_passive = cluster.record.states[spare].role == "follower" and not vote_requests(steps)
            expect(is_passive, f"server {spare} campaigns, although it has never been a member")


def check_timers(cluster: AdapterCluster, excused: Collection[str]) -> None:
    """Check that the library's heartbeat interval and election timeout are as long as the adapter declares."""
    clock = cluster.support.declared_clock
    assert clock is not None
    leader = cluster.record.running_leaders()[0]

    def tick_all() -> list[TraceStep]:
        return [step for server in list(cluster.clocks.order) for step in steps_of(cluster, "tick", server)]

    first = len(cluster.messages.sent)
    for _ in range(clock.heartbeat_ticks):
        tick_all()
        complete(deliver_until_quiet(cluster, cluster.servers))
    senders = {message.sender for message in cluster.messages.sent[first:]}
    expect(
        leader in senders or "send-heartbeats" in excused,
        f"the leader sends nothing in {counted(clock.heartbeat_ticks, 'tick')}",
    )
    waiting = set(cluster.servers) - {leader}
    for ticks in range(1, clock.max_election_ticks + 1):
        campaigning = {step.server for step in tick_all() if step.event == "timeout"} & waiting
        longest_wait = ticks + clock.heartbeat_ticks - 1
        is_early = campaigning and longest_wait < clock.min_election_ticks and "wait-after-a-heartbeat" not in excused
        expect(not is_early, f"a follower campaigns only {counted(longest_wait, 'tick')} after a heartbeat, or sooner")
        waiting -= campaigning
    may_wait = "time-out" in excused or "campaign-at-timeout" in excused
    expect(
        may_wait or not waiting,
        f"a follower has not campaigned {clock.max_election_ticks} ticks after the last heartbeat",
    )


def is_flood_growing(cluster: AdapterCluster, leader: str) -> bool:
    """Return whether each heartbeat interval adds messages to an endless exchange."""
    before = len(cluster.messages.waiting)
    complete(pass_intervals(cluster, leader))
    return len(cluster.messages.waiting) >= before + HEARTBEAT_ROUNDS


def reboot(cluster: AdapterCluster, server: str) -> None:
    try:
        cluster.reboot(server)
    except InconclusiveError as error:
        expect(not cluster.support.unsupported, str(error), NotApplicableError)
        raise


def vote_requests(steps: list[TraceStep]) -> list[Message]:
    return [message for step in steps for message in step.sends if isinstance(message, RequestVote | PreVote)]


def pass_intervals(cluster: AdapterCluster, leader: str) -> Iterator[None]:
    """Run the cluster for a few heartbeat intervals, and yield after each event.

    Time passes on the followers too, because in some libraries they pull entries from the leader.
    """
    for server in HEARTBEAT_ROUNDS * sorted(cluster.servers, key=lambda server: server != leader):
        steps_of(cluster, "heartbeat", server)
        yield
        yield from deliver_until_quiet(cluster, cluster.servers)


def proposal(cluster: AdapterCluster, leader: str) -> ProposedEntry:
    """Propose a value to the leader, and return the AppendEntries that carries it, without delivering that message."""
    complete(deliver_until_quiet(cluster, cluster.servers))
    steps_of(cluster, "propose", leader)
    for _ in pass_intervals(cluster, leader):
        for message in cluster.messages.waiting:
            if isinstance(message, AppendEntries) and message.entries:
                return ProposedEntry(message, message.entries[-1].data)
    raise InconclusiveError("the leader sends no entry after propose and heartbeat")


def replaces_leader(cluster: AdapterCluster, leader: str, followers: list[str]) -> bool:
    for server in followers * ELECTION_ATTEMPTS:
        steps_of(cluster, "timeout", server)
        complete(deliver_until_quiet(cluster, followers))
        if cluster.record.running_leaders()[0] != leader:
            return True
    for server in followers:  # unlike the timeouts above, a campaign also waits for late votes
        campaign(cluster, server, followers)
        if cluster.record.running_leaders()[0] != leader:
            return True
    return False
