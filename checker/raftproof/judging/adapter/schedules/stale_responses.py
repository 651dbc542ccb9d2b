"""Scripts in which a response arrives twice, or late."""

from raftproof.judging.adapter.schedules.macro_steps import complete, deliver_until_quiet
from raftproof.judging.adapter.schedules.scripted import ScriptedCluster
from raftproof.oracle.trace_format import Message, RequestVote, RequestVoteResponse

SERVERS = "12345"


def repeated_responses(cluster: ScriptedCluster) -> None:
    """Check that a duplicated vote or acknowledgement is not counted twice towards a quorum.

    The script uses five servers. With three, as in most random runs, one response already completes a quorum, so
    counting it twice would do no harm.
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


def late_votes(cluster: ScriptedCluster) -> None:
    """Check that a candidate does not count delayed votes from one of its earlier campaigns.

    The script delays messages but never reorders a link, so it also works for libraries that assume a FIFO network.
    """
    votes: list[Message] = []

    def is_held_back(message: Message) -> bool:
        if isinstance(message, RequestVoteResponse) and message.to == "1" and message.sender in "23":
            votes.append(message)
        return isinstance(message, RequestVoteResponse)

    for candidate, group in (("1", "1234"), ("4", "134")):
        cluster.ask("timeout", candidate)
        cluster.settle(group, lose=is_held_back)
    cluster.note("(a) 1 campaigns in term 1, and 4 in term 2; the votes of 2 and 3 for 1 are late, and others are lost")

    cluster.ask("timeout", "1")
    cluster.settle("145", lose=lambda message: isinstance(message, RequestVote) and message.to == "5")
    cluster.elect("3", "2345")
    cluster.note("(b) 1 and 3 campaign in term 3, and 3 wins; only 4 may have voted for 1")

    for vote in votes:
        cluster.deliver(vote)
    cluster.note("(c) the late votes arrive; 1 must not win")
