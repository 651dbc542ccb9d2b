"""The moves of a reign. Each takes the run and its leader, and any move may follow any other."""

from collections.abc import Callable
from typing import NamedTuple

from msgspec.structs import replace

from raftproof.judging.adapter.cluster import AdapterCluster
from raftproof.judging.adapter.protocol import ClusterEvent, Membership
from raftproof.judging.adapter.schedules.macro_steps import (
    complete,
    deliver_until_quiet,
    holders_of,
    last_position,
    pass_interval,
    pass_time,
    replicate,
    request_change,
)
from raftproof.judging.adapter.schedules.reigns.elections import elect
from raftproof.judging.adapter.schedules.reigns.endings import deliver_held, exploit_threats
from raftproof.judging.adapter.schedules.reigns.late_messages import content_of
from raftproof.judging.adapter.schedules.reigns.run import PREFERENCE, ReignRun
from raftproof.judging.adapter.schedules.reigns.theme import Kind
from raftproof.judging.adapter.schedules.reigns.threats import own_configuration
from raftproof.oracle.trace_format import AppendEntries, AppendEntriesResponse, InstallSnapshot, Message, RequestVote

MAX_BACKLOG = 4
"""The most older messages that `overtake` delivers."""


def write(run: ReignRun, leader: str) -> None:
    run.cluster.execute_at("propose", leader)


def reach_one(run: ReignRun, leader: str) -> None:
    behind = [server for server in run.followers_of(leader) if run.record.logs[server] != run.record.logs[leader]]
    if behind:
        follower = behind[0] if run.rng.chance(0.5) else run.rng.one_of(behind)
        run.reach(follower, leader, loses_last_answer=run.rng.chance(run.late_answer_chance))


def reach_all(run: ReignRun, leader: str) -> None:
    if last_position(run.record.logs[leader])[0] != run.record.states[leader].term:
        write(run, leader)
    complete(replicate(run.cluster, leader, [leader, *run.followers_of(leader)], max_quiet_heartbeats=1))


def commit(run: ReignRun, leader: str) -> None:
    state = run.record.states[leader]
    if state.commit == state.last:
        write(run, leader)
    run.commit(leader)


def commit_a_prefix(run: ReignRun, leader: str) -> None:
    """Make two writes, and let only the first reach a bare quorum."""
    known = len(run.cluster.messages.sent)
    write(run, leader)
    requests = run.cluster.messages.sent[known:]
    write(run, leader)
    followers = run.followers_of(leader)
    run.exchange(requests, followers[: (len(followers) + 1) // 2])


def deliver_late(run: ReignRun, leader: str) -> None:
    """Deliver a held message, or old answers to the leader, which may make it repeat itself, or any others."""
    if run.held:
        deliver_held(run)
    elif run.rng.chance(0.25):
        run.deliver_old_messages(leader)
        run.settle([leader, *run.followers_of(leader)[:1]])
    else:
        for follower in run.shuffled(run.followers_of(leader))[:1]:
            overtake(run, leader, follower, run.rng.one_of((AppendEntries, AppendEntriesResponse)))


def overtake(run: ReignRun, leader: str, follower: str, slow_type: type) -> None:
    """Delay the next message of a type between a leader and a follower, until older and newer ones have overtaken it.

    The older ones are those that were lost so far, or have arrived before. They may bring the follower to the state
    that the delayed message was meant to give it, and the newer ones beyond that state.
    """
    cluster, rng, pair = run.cluster, run.rng, [leader, follower]
    term = run.record.states[leader].term
    link = (one for one in cluster.messages.sent if {one.sender, one.to} == {*pair} and one.term == term)
    older = list({content_of(one): one for one in link if cluster.messages.may_arrive(one)}.values())[-MAX_BACKLOG:]
    delayed: list[Message] = []

    def deliver(message: Message) -> None:
        is_repeated = bool(delayed) and content_of(message) == content_of(delayed[0])
        if is_repeated or (isinstance(message, slow_type) and not delayed):
            delayed.append(message)
        else:
            cluster.deliver(message)

    take_messages(run, leader, follower)
    take_messages(run, follower, leader)
    pass_interval(cluster, leader, ())
    complete(deliver_until_quiet(cluster, pair, deliver))
    for message in older if rng.chance(0.7) else older[::-1]:
        deliver(message)
        complete(deliver_until_quiet(cluster, pair, deliver))
    if delayed and rng.chance(0.7):
        write(run, leader)
        complete(deliver_until_quiet(cluster, [leader, *run.followers_of(leader)], deliver))
    run.exchange(delayed[:1], pair)


def return_to_office(run: ReignRun, leader: str) -> None:
    """Let a leader lose its office and win it again, so that it inherits what it has left unfinished."""
    if not run.cluster.setup.options.ticks and elect(run, leader):
        pass_interval(run.cluster, leader, ())


def change_members(run: ReignRun, leader: str) -> None:
    """Make a few changes in a row, so that the servers which are left out fall several configurations behind."""
    rng, states = run.rng, run.record.states
    for left in reversed(range(rng.one_of((1, 1, 2, 3)))):
        if states[leader].commit < states[leader].last and rng.chance(0.9):
            # Those who have missed the last change get it together with this one.
            informed = holders_of(run.cluster, run.record.logs[leader][: states[leader].commit])
            run.commit(leader, avoided=informed if rng.chance(0.4) else ())
        begin_change(run, leader, is_last=not left)
        if rng.chance(0.25):  # reads have quorums of their own
            read(run, leader)
        exploit_threats(run)
        if run.leader != leader:
            return
    if sequel := rng.one_of((ReignRun.commit, ReignRun.commit, commit_without_a_witness, return_to_office, None)):
        sequel(run, leader)


def commit_without_a_witness(run: ReignRun, leader: str) -> None:
    """Let one follower get the leader's log without a word to the leader, and commit a write with the others."""
    for witness in run.followers_of(leader)[-1:]:
        run.reach(witness, leader, loses_last_answer=True)
        take_messages(run, witness, leader)
        write(run, leader)
        if len(run.followers_of(leader)) > 1:
            run.commit(leader, avoided=[witness])


def begin_change(run: ReignRun, leader: str, is_last: bool = True) -> None:
    """Ask a leader to add servers on its own side, or to remove those far from it. It removes itself only last."""
    cluster, rng = run.cluster, run.rng
    voters = own_configuration(run.record, leader).voters
    far = run.shuffled(voters - {leader}, near=leader)[::-1]
    new = run.shuffled(set(cluster.setup.spares) - voters, preferred=own_configuration(run.record, leader).learners)
    if leader in run.places:
        run.places |= dict.fromkeys(new, run.places[leader])
    if leader not in voters:
        return
    habit = run.theme.change if rng.chance(PREFERENCE) else rng.one_of(("single", "joint", "itself"))
    habit = "single" if habit == "itself" and not is_last else habit
    if habit == "joint" and (new or far) and cluster.support.allows("change_voters"):
        cluster.execute_at("change_voters", leader, add=tuple(new), remove=tuple(sorted(far[: rng.one_of((1, 2, 2))])))
    elif new and habit != "itself":
        add_server(run, leader, new[0])
    elif far:
        to: Membership = "learner" if "learners" in cluster.support.can and rng.chance(0.15) else "removed"
        request_change(cluster, leader, leader if habit == "itself" else far[0], to)


def add_server(run: ReignRun, leader: str, server: str) -> None:
    cluster, states = run.cluster, run.record.states
    last, stays_learner = states[leader].last, "learners" in cluster.support.can and run.rng.chance(0.25)
    if not stays_learner:
        request_change(cluster, leader, server, "voter")
    is_refused = states[leader].last == states[leader].commit == last  # some libraries add only learners
    if (stays_learner or is_refused) and cluster.execute_at("change", leader, member=server, to="learner"):
        run.reach(server, leader)
        if not stays_learner and run.commit(leader):
            request_change(cluster, leader, server, "voter")


def restart(run: ReignRun, leader: str) -> None:
    if run.rng.chance(0.2):
        run.cluster.reboot(leader)
    else:
        run.restart_followers(chance=run.rng.one_of((0.4, 1)))


def compact(run: ReignRun, leader: str) -> None:
    """Let some servers take snapshots, often while entries are under way, which may then arrive around a snapshot."""
    rng, followers = run.rng, run.followers_of(leader)
    if rng.chance(0.4) and run.commit(leader):
        reach_all(run, leader)
        commit_a_prefix(run, leader)
    run.compact(rng.one_of(([leader], [leader, *followers], [leader, *followers], followers)))
    if followers and rng.chance(0.6):
        furthest_behind = min(followers, key=lambda server: run.record.states[server].last)
        follower = run.shuffled(followers, preferred=run.diverged_from(leader) or [furthest_behind])[0]
        run.reboot_if_diverged(follower, leader, chance=0.7)
        overtake(run, leader, follower, InstallSnapshot)


def read(run: ReignRun, leader: str) -> None:
    """Begin a read, and let one follower answer. The answer often stays under way."""
    known = len(run.cluster.messages.sent)
    run.cluster.execute_at("read", leader)
    run.exchange(run.cluster.messages.sent[known:], run.followers_of(leader)[:1], is_answer_late=run.rng.chance(0.6))


def transfer(run: ReignRun, leader: str) -> None:
    """Ask the leader to hand over, and hold back the request that it sends."""
    for target in run.shuffled(run.followers_of(leader))[:1]:
        if run.rng.chance(0.8):
            run.reach(target, leader)
        run.cluster.execute_at("transfer", leader, member=target)
        run.held += take_messages(run, leader, target)[-1:]
        if run.rng.chance(0.3):
            deliver_late(run, leader)


def slow_call(run: ReignRun, leader: str) -> None:
    """Let a call time out and its retry succeed, and let traffic go on. The original request arrives later."""
    cluster = run.cluster
    for follower in run.followers_of(leader)[:1]:
        if not (requests := take_messages(run, leader, follower)):
            write(run, leader)
            pass_interval(cluster, leader, ())
            requests = take_messages(run, leader, follower)
        run.held += requests[:1]
        cluster.execute_at("unreachable", leader, member=follower)
        run.reach(follower, leader)
        write(run, leader)
        run.reach(follower, leader)


def take_messages(run: ReignRun, sender: str, to: str) -> list[Message]:
    messages = run.cluster.messages
    taken = [message for message in messages.waiting if (message.sender, message.to) == (sender, to)]
    for message in taken:
        messages.set_aside(message)
    return taken


def let_timer_run_out(run: ReignRun, leader: str) -> None:
    """Let about an election timeout pass. Without ticks, it passes for one server, which then is unheard."""
    cluster, rng = run.cluster, run.rng
    if cluster.setup.options.ticks:
        clock = cluster.support.clock
        group = cluster.servers if rng.chance(0.7) else [leader, *run.followers_of(leader)[:1]]
        complete(pass_time(cluster, rng.one_of((clock.heartbeat_ticks, clock.min_election_ticks + 1)), group))
    elif (server := rng.one_of(cluster.servers)) == leader:
        cluster.execute_at(rng.one_of(("check_quorum", "timeout")), leader)
    else:
        cluster.execute_at("timeout", server)
        run.held += take_messages(run, server, leader)[-1:]


def disturb_disk(run: ReignRun, leader: str) -> None:
    """Let a disk hang, or let one of the hanging disks make a little progress, fail or recover."""
    cluster, rng = run.cluster, run.rng
    hanging = cluster.faults.hanging_disks
    if not hanging or rng.chance(0.1):
        hanging.add(leader if rng.chance(0.5) else rng.one_of(cluster.servers))
    elif rng.chance(0.15):
        hanging.clear()
    else:
        server = rng.one_of(sorted(hanging))
        for _ in range(1 + rng.below(2)):
            cluster.execute_at(rng.one_of(("complete", "complete", "complete", "sync", "fail")), server)


def lag(run: ReignRun, _: str) -> None:
    """Stop a server's state machine, or let it go on."""
    run.cluster.faults.lagging ^= {run.rng.one_of(run.cluster.servers)}


class TornSteps:
    """An `EventFilter` that sometimes crashes a server between its writes for a request, and restarts it.

    One server is the victim of most crashes, because what one torn write leaves behind may need a second to do harm.
    """

    def __init__(self, run: ReignRun) -> None:
        self._run = run
        self._effects = run.rng.one_of((1, 1, 1, 2))
        self._victim = run.rng.one_of(sorted(run.suspects) or run.cluster.setup.members)

    def __call__(self, cluster: AdapterCluster, event: ClusterEvent) -> bool:
        rng = self._run.rng
        message = cluster.messages.find(event) if event.do == "deliver" and event.crash_after is None else None
        if message is None or not rng.chance(self._chance(message)):
            return False
        if not cluster.execute(replace(event, crash_after=self._effects)):
            return False
        cluster.execute_at("restart", event.server)
        cluster.before_event = None
        exploit_threats(self._run)
        cluster.before_event = self
        return True

    def _chance(self, message: Message) -> float:
        """Prefer the requests that replace something on the disk to those that only add to it."""
        state = self._run.record.states[message.to]
        if isinstance(message, RequestVote) and message.term > state.term and state.vote:
            return 1 if message.to == self._victim else 0.05
        if isinstance(message, AppendEntries) and message.entries:
            return 0.5 if message.prev_index < state.last else 0.03
        return 0.5 * isinstance(message, InstallSnapshot)


class Move(NamedTuple):
    """A move, how often it is chosen, and the kind of theme that has it. Without a kind, every theme has it.

    If the move has several steps, `begin` takes only its first.
    """

    play: Callable[[ReignRun, str], None]
    weight: float
    kind: Kind | None = None
    begin: Callable[[ReignRun, str], None] | None = None


MOVES = (
    Move(write, 0.6),
    Move(reach_one, 1.5),
    Move(commit, 1),
    Move(commit_a_prefix, 0.3),
    Move(reach_all, 0.3),
    Move(deliver_late, 0.7),
    Move(return_to_office, 0.3),
    Move(change_members, 4, "members", begin_change),
    Move(restart, 2, "restarts"),
    Move(compact, 2, "snapshots"),
    Move(read, 1.5, "reads"),
    Move(transfer, 2, "transfers"),
    Move(slow_call, 2, "slow calls"),
    Move(let_timer_run_out, 1.5, "timers"),
    Move(disturb_disk, 3, "disks"),
    Move(lag, 2, "lagging"),
)
