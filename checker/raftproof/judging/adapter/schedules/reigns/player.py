"""Play one run: a few short reigns with moves in between, and an ending that tries to do harm.

Most reigns end when only a minority has the leader's entries, earlier leaders return, and old messages arrive.
"""

from collections import Counter
from collections.abc import Hashable

from raftproof.judging.adapter.cluster import EventHook
from raftproof.judging.adapter.schedules.macro_steps import deliver_waiting, last_position, pass_interval
from raftproof.judging.adapter.schedules.reigns.elections import elect, let_outsider_campaign
from raftproof.judging.adapter.schedules.reigns.endings import (
    deliver_held,
    end_with_harm,
    exploit_threats,
    read_at_old_leaders,
)
from raftproof.judging.adapter.schedules.reigns.moves import MOVES, Move, TornSteps, let_timer_run_out, reach_all
from raftproof.judging.adapter.schedules.reigns.run import PREFERENCE, ReignRun
from raftproof.judging.adapter.schedules.reigns.theme import PLAIN_SERVERS
from raftproof.judging.adapter.schedules.reigns.threats import own_configuration

FOLLOWERS_REACHED = (0, 1, 1, 1, 1, 1, 1, 1, 2, 2)
"""How many followers may get the entries of a short reign. Most often it is one, which is too few to commit them."""

MANY_WRITES = 3
"""A leader usually writes more than a newcomer, so that its log becomes shorter when the newcomer overwrites it."""

TriedMoves = Counter[Hashable]
"""How often each move or late message was tried in each kind of situation. Runs share it, to prefer what is new."""


class Reigns:
    """Plays on a cluster, which may already have a history. The methods raise the errors in END_OF_RUN."""

    def __init__(self, run: ReignRun, tried: TriedMoves | None = None) -> None:
        self.run = run
        cluster, theme = run.cluster, run.theme
        self._tried = Counter() if tried is None else tried
        self._last_move: Move | None = None
        self._hasty_move: Move | None = None
        ticks = cluster.setup.options.ticks
        self._moves = [
            move for move in MOVES if move.kind in (None, *theme.kinds) or (ticks and move.play is let_timer_run_out)
        ]
        if "torn steps" in theme.kinds and "crash_after" in cluster.support.can:
            cluster.before_event = TornSteps(self.run)

    def play(self, after_event: EventHook | None = None) -> None:
        """Play a whole run. Afterwards no more faults are injected, so that a liveness test can follow."""
        cluster = self.run.cluster
        cluster.after_event = after_event
        try:
            self._play_reigns()
        finally:
            cluster.before_event = cluster.after_event = None

    def _play_reigns(self) -> None:
        run = self.run
        if run.theme.has_veterans and (leader := elect(run)):
            reach_all(run, leader)
        for _ in range(run.theme.reigns):
            if leader := elect(run):
                self.reign(leader)
        if run.theme.is_plain or run.rng.chance(0.1):
            if leader := elect(run):
                self._reign_over_all(leader)
            if "rivals" in run.theme.kinds:  # only now do voters often have a reason to refuse a rival
                elect(run)
        if not run.theme.is_plain:
            end_with_harm(run)

    def reign(self, leader: str) -> None:
        run = self.run
        if run.theme.is_plain:
            self._reign_briefly(leader)
            return
        if run.held and run.rng.chance(0.6):
            deliver_held(run)
        if run.cluster.setup.options.ticks or run.rng.chance(0.5 if "reads" in run.theme.kinds else 0.2):
            read_at_old_leaders(run)
        if run.rng.chance(0.3):  # a timer fires before the first commit
            pass_interval(run.cluster, leader, ())
        self._make_hasty_move(is_due=self._configurations() > 1)  # a new leader may add to the disagreement
        if run.rng.chance(0.1):
            self._serve_clients(leader)
        if run.theme.reaches_all and run.leader == leader:
            reach_all(run, leader)
        self.make_moves(run.rng.below(run.theme.moves + 1))
        self._make_hasty_move(is_due=run.rng.chance(0.2))
        if run.leader == leader and run.rng.chance(0.7 if run.theme.has_heirs else 0.05):
            for heir in run.followers_of(leader)[:1]:
                run.reach(heir, leader, loses_last_answer=True)

    def _make_hasty_move(self, is_due: bool) -> None:
        """Begin one of the theme's own moves, if the theme is hasty or there is another reason."""
        run = self.run
        own = [move for move in self._moves if move.kind]
        if (run.theme.is_hasty or is_due) and own and run.leader:
            if self._hasty_move is None or run.rng.chance(0.3):  # two unfinished moves of one kind can compete
                self._hasty_move = own[run.rng.weighted([move.weight for move in own])]
            move = self._hasty_move
            (move.begin or move.play)(run, run.leader)
            exploit_threats(run)

    def make_moves(self, count: int) -> None:
        """Make some moves while there is a leader. Of two random moves, the one that is newer here is preferred."""
        run, weights = self.run, [move.weight for move in self._moves]
        for _ in range(count):
            if run.cluster.is_stopped or not (leader := run.leader):
                return
            situation = self._situation(leader)
            drawn = [self._moves[run.rng.weighted(weights)] for _ in range(2)]
            move = min(drawn, key=lambda one: self._tried[situation, one] / one.weight)
            self._tried[situation, move] += 1
            self._last_move = move
            move.play(run, leader)
            exploit_threats(run)

    def _situation(self, leader: str) -> Hashable:
        record = self.run.record
        log, state = record.logs[leader], record.states[leader]
        return (
            self._last_move,
            self.run.leaders.count(leader) > 1,
            last_position(log[: state.commit])[0] == state.term,
            any(entry.configuration for entry in log[state.commit :]),
            self._configurations(),
            bool(self.run.diverged_from(leader)),
        )

    def _configurations(self) -> int:
        """Return how many different configurations the founding members use."""
        return len({own_configuration(self.run.record, server) for server in self.run.record.setup.members})

    def _reign_briefly(self, leader: str) -> None:
        """Let a leader reach a few followers. A newcomer begins with one whose entries it must overwrite."""
        run, rng = self.run, self.run.rng
        if "disks" in run.theme.kinds and not (hanging := run.cluster.faults.hanging_disks):
            hanging.add(leader if rng.chance(0.7) else rng.one_of(run.cluster.servers))
        self._serve_clients(leader)
        committed = len(run.record.committed_log)
        overwritten = run.diverged_from(leader) if self._is_newcomer(leader) else []
        first = run.shuffled(overwritten, preferred=run.leaders if rng.chance(0.5) else ())[:1]
        reached = rng.one_of(FOLLOWERS_REACHED)
        if len(run.cluster.setup.members) < PLAIN_SERVERS and len(run.leaders) == 1:
            reached //= 2  # one follower would already make the entries safe
        for follower in run.followers_of(leader, preferred=first)[:reached]:
            run.reach(follower, leader, loses_last_answer=rng.chance(run.late_answer_chance))
        if len(run.record.committed_log) > committed:
            let_outsider_campaign(run)
        run.restart_followers(chance=0.5 * ("restarts" in run.theme.kinds))

    def _reign_over_all(self, leader: str) -> None:
        """Let a leader reach all followers, so that whatever they have kept from earlier reigns can do harm.

        Those with conflicting entries usually come last, when the leader's messages have a new commit index.
        """
        run, cluster = self.run, self.run.cluster
        self._serve_clients(leader)
        undiverged = set(cluster.servers).difference(run.diverged_from(leader))
        for follower in run.followers_of(leader, preferred=undiverged):
            run.reach(follower, leader)
        cluster.messages.set_all_aside()
        if "reads" in run.theme.kinds:
            cluster.execute_at("read", leader)
            run.settle([leader, *run.followers_of(leader)[:1]])
        if "rivals" in run.theme.kinds or run.rng.chance(0.4):
            cluster.messages.set_all_aside()
            cluster.execute_at("propose", leader)
            run.settle([leader, *run.followers_of(leader)[: len(cluster.setup.members) // 2]])
            let_outsider_campaign(run)

    def _serve_clients(self, leader: str) -> None:
        """Give a new leader some requests, and then the answers that were meant for its earlier terms."""
        run, cluster, rng = self.run, self.run.cluster, self.run.rng
        if len(run.leaders) == 1 and rng.chance(0.4):  # all logs begin alike, but nobody knows that
            cluster.execute_at("propose", leader)
            deliver_waiting(cluster)
            cluster.messages.set_all_aside()
            for follower in run.followers_of(leader):
                cluster.execute_at("unreachable", leader, member=follower)
        has_no_op = last_position(run.record.logs[leader])[0] == run.record.states[leader].term
        usual_writes = int(not has_no_op) if self._is_newcomer(leader) else MANY_WRITES
        for _ in range(usual_writes if rng.chance(PREFERENCE) else rng.below(MANY_WRITES + 1)):
            cluster.execute_at("propose", leader)
        for _ in range(1 + rng.below(3) if "reads" in run.theme.kinds else 0):
            cluster.execute_at("read", leader)
        run.deliver_old_messages(leader)
        if rng.chance(0.2):
            run.deliver_old_requests(leader)

    def _is_newcomer(self, leader: str) -> bool:
        """Return whether the present leader has predecessors, and is not one of them."""
        return len(self.run.leaders) > 1 and leader not in self.run.leaders[:-1]
