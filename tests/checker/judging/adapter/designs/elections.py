"""Designs that change how a server campaigns, or how a leader gives up."""

from tests.checker.judging.adapter.designs.templates import Durable, Entry, Message, PlainAdapter, Raft, last_entry

QUORUM_CHECK_INTERVALS = 8


class RetriesVoteRequests(Raft):
    """A candidate repeats its unanswered requests in each interval (Raft paper, section 5.1)."""

    def heartbeat(self):
        for peer in self.peers:
            if self.role == "candidate" and peer not in self.votes:
                self.send(peer, "RequestVote", **last_entry(self))
        super().heartbeat()


class HintsAtTheLeader(Raft):
    """A vote response says whether the term has a leader, and a candidate then gives up at once."""

    term_with_leader = 0

    def send(self, to, kind, **fields):
        if kind == "RequestVoteResponse":
            fields["position"] = int(self.term_with_leader == self.term)
        super().send(to, kind, **fields)

    def receive(self, sender, message):
        if message.type == "AppendEntries":
            self.term_with_leader = message.term
        is_hint = message.type == "RequestVoteResponse" and message.position and message.term == self.term
        if is_hint and self.role == "candidate":
            self.role = "follower"
        super().receive(sender, message)


class TakesOverCarefully(Raft):
    """TimeoutNow names the leader's last index, and a follower that is behind ignores it."""

    def receive(self, sender, message):
        if message.type != "TimeoutNow":
            super().receive(sender, message)
        elif (message.term, message.position) == (self.term, len(self.log)):
            self.timeout()


class TransferAdapter(PlainAdapter):
    def transfer(self, member):
        if self.raft.role == "leader" and member in self.raft.peers:
            self.raft.send(member, "TimeoutNow", **last_entry(self.raft))
        else:
            self.host.refuse("transfer")


class ResumesItsCampaign(Raft):
    """A server that has voted for itself, but has not led its term, restarts as a candidate."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        if self.vote == self.name and not self.has_led():
            self.role = "candidate"
            self.votes = {self.name}

    def has_led(self):
        return self.io.led_term == self.term

    def count_vote(self, voter):
        super().count_vote(voter)
        if self.role == "leader":
            self.io.led_term = self.term


class ResumingAdapter(PlainAdapter):
    led_term = 0  # a part of the disk


class BootstrapAdapter(PlainAdapter):
    """Every disk begins in term 1."""

    def __init__(self, host):
        super().__init__(host)
        self.disk = Durable(term=1)


class LeadsTheBootstrapTerm(Raft):
    """A sole voter leads term 1 without an election."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        if not self.peers and self.term == 1:
            self.count_vote(self.name)


class LeadsAtItsStart(Raft):
    """A sole voter elects itself as it starts, and every new leader appends a no-op."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        if not self.peers:
            self.timeout()

    def count_vote(self, voter):
        super().count_vote(voter)
        if self.role == "leader":
            self.log += (Entry(self.term, ""),)
            self.save()
            self.count_match(self.name, len(self.log))


class ChecksItsQuorum(Raft):
    """A leader steps down when no quorum has answered for several intervals (thesis, section 6.2)."""

    def count_vote(self, voter):
        self.silent_intervals = dict.fromkeys(self.peers, 0)
        super().count_vote(voter)

    def receive(self, sender, message):
        if self.role == "leader" and message.term == self.term and self.is_sign_of_life(message):
            self.silent_intervals[sender] = 0
        super().receive(sender, message)

    def is_sign_of_life(self, message):
        return message.type in ("AppendEntriesResponse", "Fetch", "Poll")

    def pass_interval(self):
        if self.role == "leader":
            for peer in self.peers:
                self.silent_intervals[peer] += 1
            recent = [peer for peer in self.peers if self.silent_intervals[peer] < QUORUM_CHECK_INTERVALS]
            if len(recent) + 1 < self.majority:
                self.role = "follower"
        self.heartbeat()


class IntervalAdapter(PlainAdapter):
    """For a library that counts intervals. The template also calls `heartbeat` when no time has passed."""

    def heartbeat(self):
        self.raft.pass_interval()


class AsksForPreVotes(Raft):
    """A server asks for pre-votes first, and refuses them until its own timer has expired (thesis, section 9.6).

    The leader also announces itself in a message that the protocol does not know.
    """

    has_leader = False

    def timeout(self):
        if self.role == "leader":
            return
        self.has_leader = False
        self.role = "pre-candidate"
        self.votes = set()
        for peer in self.peers:
            self.io.send(peer, Message("PreVote", self.term + 1, **last_entry(self)))
        self.count_pre_vote(self.name)

    def count_pre_vote(self, voter):
        self.votes.add(voter)
        if len(self.votes) >= self.majority:
            super().timeout()

    def count_vote(self, voter):
        super().count_vote(voter)
        if self.role == "leader":
            for peer in self.peers:
                self.send(peer, "Announcement")

    def receive(self, sender, message):
        if message.type == "PreVote":
            self.handle_pre_vote(sender, message)
        elif message.type == "PreVoteResponse" and message.ok:
            if self.role == "pre-candidate" and message.term == self.term + 1:
                self.count_pre_vote(sender)
        else:
            super().receive(sender, message)
            self.has_leader |= message.type in ("Announcement", "AppendEntries") and message.term == self.term

    def handle_pre_vote(self, candidate, request):
        is_up_to_date = (request.position_term, request.position) >= (self.term_at(len(self.log)), len(self.log))
        is_granted = request.term > self.term and is_up_to_date and not (self.has_leader or self.role == "leader")
        self.io.send(candidate, Message("PreVoteResponse", request.term if is_granted else self.term, ok=is_granted))


class WinsDuringPreVotes(AsksForPreVotes):
    """A candidate whose election times out asks for pre-votes, but still counts the votes for its current term."""

    campaign: tuple[int, frozenset[str]] = (0, frozenset())

    def timeout(self):
        if self.role == "candidate":
            self.campaign = (self.term, frozenset(self.votes))
        super().timeout()

    def receive(self, sender, message):
        term, votes = self.campaign
        if message.type == "AppendEntries" and message.term == term:
            self.campaign = (0, frozenset())
        is_vote = message.type == "RequestVoteResponse" and message.ok and message.term == term == self.term
        if is_vote and self.role == "pre-candidate":
            self.role, self.votes = "candidate", set(votes)
        super().receive(sender, message)
