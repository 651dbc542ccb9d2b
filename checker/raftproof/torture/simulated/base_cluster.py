"""The common part of simulated clusters. Most faults need no more, so they also work on any state machine."""

from collections import Counter
from collections.abc import Sequence

from raftproof.torture.simulated.disk import MAX_SYNC_S
from raftproof.torture.simulated.network import VirtualNetwork
from raftproof.torture.simulated.server import VirtualHost


class SimulatedCluster:
    """Machines on a virtual network. Faults start and crash them through the cluster, which may refuse or count it."""

    active: Sequence[VirtualHost]
    """The machines that faults may hit. A fault names its victim by the position in here."""

    def __init__(self, network: VirtualNetwork) -> None:
        self.network = network
        self.counts: Counter[str] = Counter()

    @property
    def servers(self) -> int:
        return len(self.active)

    def start(self, host: VirtualHost) -> None:
        host.start()

    def crash(self, host: VirtualHost, loses_power: bool = True) -> None:
        if host.process:  # faults overlap, so it may be down already
            self.counts["crashes"] += 1
            if loses_power:
                host.lose_power()
            host.kill()

    def note_disagreement(self) -> None:
        """Note a moment at which the servers may disagree about the members. Without changes, they never do."""

    def end_faults(self) -> None:
        """Reset the network and the disks, and start all machines. One that is slow to restore stays so."""
        self.network.heal()
        for host in self.active:
            host.disk.max_sync_s = MAX_SYNC_S
            host.disk.is_full = False
            host.disk.before_next_sync = None
            self.start(host)
