"""Random runs in which time passes, so that the library's own timers and leases run.

A run is a series of *episodes*. Each begins with a change of the network, a crash or a restart, and lasts for up to a
few election timeouts. Meanwhile all clocks tick, some as fast as the declared drift allows, and clients send inputs.
As in `swarm`, each run enables only some kinds of episodes and inputs.
"""

from collections.abc import Callable, Iterator
from itertools import permutations

from raftproof.adapter.cluster import AdapterCluster
from raftproof.adapter.network import Link
from raftproof.adapter.schedules.macro_steps import complete, deliver_until_quiet
from raftproof.adapter.schedules.swarm import Swarm
from raftproof.engine.simulation.scheduler import Rng
from raftproof.oracle.steps import Message

INPUT_CHANCES = (0.03, 0.08, 0.2)
OLD_MESSAGE_CHANCES = (0.0, 0.0, 0.03, 0.1)
"""A run draws one of each as the chance after each tick of a server."""

RESTART_CHANCE = 0.7
HEALING_CHANCE = 0.6
"""The chances that a crashed server restarts, and that the network heals, before the next episode."""


def random_ticks(cluster: AdapterCluster, seed: int) -> Iterator[None]:
    """Execute random episodes; yield whenever all clocks have ticked."""
    return TickScheduler(cluster, Rng(seed)).play()


class TickScheduler:
    """The network and the clients of one run with ticks."""

    def __init__(self, cluster: AdapterCluster, rng: Rng) -> None:
        assert cluster.declared_clock is not None
        self._cluster = cluster
        self._clock = cluster.declared_clock
        self._rng = rng
        self._swarm = Swarm(cluster, rng)
        self._input_chance = rng.one_of(INPUT_CHANCES)
        self._old_message_chance = rng.one_of(OLD_MESSAGE_CHANCES)
        self._now = 0
        self._links = list(permutations(cluster.servers, 2))
        self._cut: set[Link] = set()
        self._delays: dict[Link, int] = {}
        self._delayed: list[tuple[int, Message]] = []
        """The messages on slow links, each with the time of its arrival."""
        self._fast: set[str] = set()

    def play(self) -> Iterator[None]:
        cluster = self._cluster
        rng = self._rng
        longest = self._clock.max_election_ticks
        rates: dict[Callable[[], None], float] = {
            self._isolate_leader: 4,
            self._partition: 1,
            self._cut_links: 2,
            self._slow_down_links: 2,
            self._reboot_followers: 1,
            self._heal: 1,
        }
        episodes = self._swarm.select(rates)
        while True:
            for _ in range(longest):  # a fault is wasted on a cluster without a leader
                if cluster.running_leaders():
                    break
                self._pass_time()
                yield
            for _ in range(rng.below(2 * self._clock.heartbeat_ticks + 1)):
                self._pass_time()
                yield
            self._swarm.draw(episodes)()
            self._draw_speeds()
            for _ in range(rng.one_of((2, self._clock.min_election_ticks, longest, longest + 2, 2 * longest))):
                self._pass_time()
                yield
            for server in sorted(cluster.crashed):
                if rng.chance(RESTART_CHANCE):
                    cluster.execute_at("restart", server)
            if rng.chance(HEALING_CHANCE):
                self._heal()

    # Episodes

    def _heal(self) -> None:
        self._cut.clear()
        self._delays.clear()

    def _leader(self) -> str:
        return next(iter(self._cluster.running_leaders()), None) or self._rng.one_of(self._cluster.servers)

    def _isolate_leader(self) -> None:
        """Cut the links of the leader: all of them, or only those in one direction."""
        leader = self._leader()
        ends = self._rng.one_of(((0, 1), (0, 1), (0, 1), (0,), (1,)))
        self._cut = {link for link in self._links if any(link[end] == leader for end in ends)}

    def _partition(self) -> None:
        side = {self._rng.one_of(self._cluster.servers) for _ in range(len(self._cluster.servers) // 2)}
        self._cut = {(sender, to) for sender, to in self._links if (sender in side) != (to in side)}

    def _cut_links(self) -> None:
        """Cut single links, so that a server may reach two others that cannot reach each other."""
        self._cut = {link for link in self._links if self._rng.chance(0.25)}
        if self._rng.chance(0.5):
            self._cut |= {(to, sender) for sender, to in self._cut}

    def _slow_down_links(self) -> None:
        longest = self._rng.one_of((1, 2, self._clock.max_election_ticks))
        self._delays = {link: 1 + self._rng.below(longest) for link in self._links if self._rng.chance(0.6)}

    def _reboot_followers(self) -> None:
        """A restarted server has forgotten its timers, although the leader's lease may depend on them."""
        leader = self._leader()
        for server in self._cluster.running:
            if server != leader and self._rng.chance(0.5):
                self._cluster.reboot(server)
        if self._rng.chance(0.5):
            self._isolate_leader()

    def _draw_speeds(self) -> None:
        cluster = self._cluster
        self._fast = set(cluster.servers) - self._swarm.draw_slow_servers()
        if cluster.setup.options.lagging_apply:
            cluster.lagging = self._swarm.draw_slow_servers()

    # Time

    def _pass_time(self) -> None:
        """Tick every clock once, and the fast ones again if the drift allows it."""
        cluster = self._cluster
        self._now += 1
        due = [message for time, message in self._delayed if time <= self._now]
        self._delayed = [(time, message) for time, message in self._delayed if time > self._now]
        for message in due:
            cluster.deliver(message)
        for server in list(cluster.clocks.order):
            self._tick(server)
        if not self._fast.issuperset(cluster.clocks.order):
            for server in [server for server in cluster.clocks.order if server in self._fast]:
                self._tick(server)

    def _tick(self, server: str) -> None:
        cluster = self._cluster
        rng = self._rng
        if not cluster.execute_at("tick", server):
            return
        if cluster.running_leaders() and rng.chance(self._input_chance):
            event = self._swarm.draw_input()
            if cluster.execute(event) and event.do == "crash" and rng.chance(0.5):
                cluster.execute_at("restart", event.server)
        if rng.chance(self._old_message_chance):
            for message in self._swarm.draw_old_messages():
                cluster.deliver(message)
        committed = len(cluster.committed_log)
        self._run_network()
        self._read_at_stale_leaders(committed)

    def _read_at_stale_leaders(self, committed: int) -> None:
        """A lease that is too long shows only between the first write of a new leader and the end of that lease."""
        cluster = self._cluster
        leaders = cluster.running_leaders()
        if len(leaders) < 2 or not cluster.supports("read"):
            return
        if len(cluster.committed_log) > committed or self._rng.chance(0.2):
            cluster.execute_at("propose", leaders[0])
            self._run_network()
            for stale in leaders[1:]:
                cluster.execute_at("read", stale)

    def _run_network(self) -> None:
        complete(deliver_until_quiet(self._cluster, self._cluster.servers, self._transmit))

    def _transmit(self, message: Message) -> None:
        link = (message.sender, message.to)
        if link in self._cut:
            return
        if link in self._delays:
            self._delayed.append((self._now + self._delays[link], message))
        else:
            self._cluster.deliver(message)
