"""A cluster that runs as usual up to one event, and has a fault there."""

from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from msgspec.structs import replace

from raftproof.judging.adapter.cluster import AdapterCluster
from raftproof.judging.adapter.protocol import Adapter, ClusterEvent, ClusterSetup
from raftproof.oracle.trace_format import Message


class Disturbance(NamedTuple):
    """A function that is called in place of `event`. It injects a fault, and usually executes the event too."""

    event: ClusterEvent
    inject: Callable[["DisturbedCluster", ClusterEvent], None]


class DisturbedCluster(AdapterCluster):
    """A cluster with at most one disturbance, and with the faults of the network that this leaves behind.

    Attributes:
        victim: The server at which the fault was injected, or None before that.
        muted: The servers whose outgoing messages are all lost.
        deaf: The servers to which all messages are lost.
        late: The messages that arrive after the present stage and, if the network repeats them, after each later one.
        very_late: The messages that arrive after the last stage.
    """

    def __init__(self, adapter: Adapter, setup: ClusterSetup, disturbance: Disturbance | None = None) -> None:
        super().__init__(adapter, setup)
        self.victim: str | None = None
        self.muted: set[str] = set()
        self.deaf: set[str] = set()
        self.late: list[Message] = []
        self.very_late: list[Message] = []
        self._disturbance = disturbance

    @property
    def connected(self) -> list[str]:
        """The running servers that can both send and receive."""
        return [server for server in self.running if server not in self.muted | self.deaf]

    def execute(self, event: ClusterEvent, extra: Mapping[str, Any] | None = None) -> bool:
        if event.do == "deliver" and (event.sender in self.muted or event.server in self.deaf):
            return False
        if self._disturbance and self.victim is None and event == self._disturbance.event:
            self.victim = event.server
            self._disturbance.inject(self, event)
            return True
        return super().execute(event, extra)

    def go_on_with(self, event: ClusterEvent) -> None:
        """Execute the event at which the fault was injected, renumbered because the fault may have added events."""
        self.execute(replace(event, number=self.next_number))

    def ask_as_client(self, server: str) -> None:
        """Send a server a client's read and write, without delivering the messages that they cause."""
        self.execute_at("read", server)
        self.execute_at("propose", server)

    def heal_network(self) -> None:
        self.muted.clear()
        self.deaf.clear()
