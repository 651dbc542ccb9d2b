"""An adapter that gives the Python template's Raft timers of its own. Tests copy it next to that template."""

import random
from typing import ClassVar

from adapter import Adapter

from raftproof.kit import Cluster, Server, serve


class Ticking(Adapter):
    can = ("batch", "tick")
    declared_clock: ClassVar = {
        "heartbeat_ticks": 2,
        "min_election_ticks": 10,
        "max_election_ticks": 20,
        "max_drift": 0.0,
    }
    timeout, heartbeat = Server.timeout, Server.heartbeat

    def promises(self):
        return []

    def start(self):
        super().start()
        self.dice = random.Random(f"{self.host.seed} {self.host.name} {self.raft.term}")
        self.wind_up()

    def wind_up(self):
        self.elapsed, self.patience, self.has_leader = 0, self.dice.randint(10, 20), False

    def advance_clock(self):
        self.elapsed += 1
        if self.raft.role == "leader":
            if self.elapsed >= 2:
                self.wind_up()
                self.raft.heartbeat()
        elif self.elapsed >= self.patience:
            self.wind_up()
            self.raft.timeout()

    def receive(self, sender, message):
        if message.type == "RequestVote" and self.has_leader and self.elapsed < 10:
            return  # it has just heard from its leader (thesis 4.2.3)
        before = self.raft.role, self.raft.vote
        super().receive(sender, message)
        from_leader = message.type == "AppendEntries" and message.term == self.raft.term
        if from_leader or before != (self.raft.role, self.raft.vote):
            self.wind_up()
            self.has_leader = from_leader


serve(Cluster("tiny Raft with its own timers", Ticking))
