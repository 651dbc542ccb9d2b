"""A script for networks that duplicate messages."""

from raftproof.adapter.schedules.macro_steps import complete, deliver_until_quiet
from raftproof.adapter.schedules.scripted import ScriptedCluster
from raftproof.oracle.steps import Message

SERVERS = "12345"


def repeated_responses(cluster: ScriptedCluster) -> None:
    """Deliver each vote and each acknowledgement of one server twice. A library must count servers, not responses.

    With fewer than four servers, one response is already a quorum, so most random runs cannot show the difference.
    """
    cluster.ask("timeout", "1")
    settle_with_repeats(cluster, "1", "2")
    cluster.note("(a) 1 campaigns, and only 2 answers, but twice; 1 must not win")

    cluster.elect("3", "345")
    cluster.replicate("3", "345")
    cluster.ask("propose", "3", value="a")
    cluster.ask("heartbeat", "3")
    settle_with_repeats(cluster, "3", "4")
    cluster.note("(b) 3 leads, and only 4 acknowledges its entry, but twice; 3 must not commit it")


def settle_with_repeats(cluster: ScriptedCluster, server: str, responder: str) -> None:
    def deliver(message: Message) -> None:
        for _ in range(2 if message.sender == responder else 1):
            cluster.deliver(message)

    complete(deliver_until_quiet(cluster, [server, responder], deliver))
    cluster.waiting.clear()
