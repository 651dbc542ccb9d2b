"""Bugs to plant in a design. Each is a mixin that overrides a method of the design's library."""

# Safety bugs


class CommitsAlone:
    def count_match(self, server, index):
        super().count_match(server, index)
        self.commit = max(self.commit, index)


class VotesTwice:
    def handle_request_vote(self, candidate, message):
        if self.role == "follower" and message.term == self.term:
            self.vote = None
        super().handle_request_vote(candidate, message)


class VotesForAnyLog:
    def handle_request_vote(self, candidate, message):
        super().handle_request_vote(candidate, message._replace(position_term=message.term))


class ResumesWithAllVotes:
    def __init__(self, *arguments):
        super().__init__(*arguments)
        if self.role == "candidate":
            self.votes = set(self.peers)
            self.count_vote(self.name)


class CountsDivergingFetches:
    def handle_fetch(self, follower, request):
        self.count_match(follower, min(request.position, len(self.log)))
        super().handle_fetch(follower, request)


class TruncatesMatchingEntries:
    def diverges(self, message):
        return True


class StampsTheTermOnRelease:
    """Only an unsafe deviation: the heartbeats of a deposed leader contain no entries, so they can do no harm."""

    def release(self, peer, message):
        super().release(peer, message._replace(term=self.term))


class TrustsAnyWrite:
    def is_durable(self, written_log):
        return True


class RelaysStaleReads:
    def execute_read(self, reader, name):
        if reader == self.name:
            super().execute_read(reader, name)
        else:
            self.answer(reader, name)


class KeepsMatchIndexes:
    """A leader that is elected again keeps each follower's match index until that follower answers."""

    def count_vote(self, voter):
        old_match = self.match
        super().count_vote(voter)
        if self.role == "leader":
            self.match |= {peer: old_match.get(peer, 0) for peer in self.peers}
            self.unheard = set(self.peers)

    def count_match(self, server, index):
        if server in self.unheard:
            self.match[server] = 0
        self.unheard.discard(server)
        super().count_match(server, index)


class CountsOldAcknowledgements:
    """A leader counts an acknowledgement of an earlier term, if its log is long enough."""

    def receive(self, sender, message):
        is_acknowledgement = message.type == "AppendEntriesResponse" and message.ok
        if is_acknowledgement and message.term < self.term and message.position <= len(self.log):
            message = message._replace(term=self.term)
        super().receive(sender, message)


# Liveness bugs


class NeverRepeatsAnElection:
    def timeout(self):
        if self.role == "follower":
            super().timeout()


class NeverRepeatsAnElectionOnTheLoop:
    def campaign(self):
        if self.role != "candidate":
            super().campaign()


class IgnoresRefusals:
    def receive(self, sender, message):
        if message.type != "AppendEntriesResponse" or message.ok or message.term > self.term:
            super().receive(sender, message)


class NeverAsksAgain:
    def ask_again(self):
        pass


class IgnoresDivergence:
    def is_awaited(self, response):
        return response.type != "Diverges" and super().is_awaited(response)


class OverlooksItsQuorum:
    def is_sign_of_life(self, message):
        return False
