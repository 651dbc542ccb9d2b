"""The model for the stubs of tests/checker/kit/test_conformance.py.

A stub is not a Raft. It records each call as a log entry, and begins a write for that entry. When the write completes,
the stub commits the entry, and sends a heartbeat to server 2.

The stub refuses the read r13 and two special values. It also refuses requests at a timeout and at a crash, like a
library that gives up on waiting requests. Its promises depend on the settings of the run. It counts its starts, and
tries to save the term 9 as it crashes.
"""

from typing import ClassVar

from raftproof.kit import Cluster, Json, Server, serve


class Stub(Server):
    header: ClassVar = {"network": "fifo", "configuration_from": "appended"}
    can = ("crash_after", "pre_vote", "batch", "hears_leader", "learners", "apply", "tick", "lease_free_reads")
    declared_options: ClassVar = {"limit": (2**40, 1), "offset": (7, 0, -1)}
    declared_clock: ClassVar = {
        "heartbeat_ticks": 1,
        "min_election_ticks": 5,
        "max_election_ticks": 9,
        "max_drift": 0.25,
    }

    saved_term = starts = 0
    saved_log: tuple[Json, ...] = ()

    def promises(self) -> list[str]:
        promises = ["append-or-refuse-writes"] if self.host.pre_vote else []
        return [*promises, "forward-writes"] if self.host.options["offset"] == 0 else promises

    def start(self) -> None:
        self.term, self.entries = self.saved_term, list(self.saved_log)
        self.commit = self.applied_index = 0
        self.starts += 1

    def crash(self) -> None:
        self.entries = []
        if self.host.may_write():
            self.saved_term = 9
        self.host.refuse("change")

    def record(self, data: str, **members: list[str]) -> None:
        self.entries.append({"term": 1, "data": data, "configuration": members or None})
        self.host.write(len(self.entries))

    def timeout(self) -> None:
        self.host.refuse("transfer")
        self.host.refuse("change")
        self.term += 1
        if self.host.may_write():
            self.saved_term = self.term
        self.record("timeout")

    def heartbeat(self) -> None:
        self.host.send("2", self.commit)

    def propose(self, value: str) -> None:
        host = self.host
        if value == "panic":
            raise RuntimeError("the stub stops")
        if value == "refuse":
            host.refuse(value)
        elif value == "send and refuse":
            self.heartbeat()
            host.refuse(value)
        elif value == "starts":
            self.record(str(self.starts))
        elif value == "setup":
            limit, offset = host.options["limit"], host.options["offset"]
            self.record(f"{host.seed} {str(host.pre_vote).lower()} {host.batch or 0} {limit} {offset}")
        else:
            self.record(value)

    def receive(self, sender: str, message: int) -> None:
        self.record(f"receive {message} {str(self.host.hears_leader).lower()}")

    def change(self, member: str, to: str) -> None:
        self.record(to, voters=["1"], learners=[member])

    def change_voters(self, add: list[str], remove: list[str]) -> None:
        self.record("joint", voters=add, outgoing=remove)

    def compact(self) -> None:
        self.record("compact")

    def transfer(self, member: str) -> None:
        self.record(f"transfer {member}")

    def check_quorum(self) -> None:
        self.record("check_quorum")

    def unreachable(self, peer: str) -> None:
        self.record(f"unreachable {peer}")

    def read(self, name: str) -> None:
        if name == "r13":
            self.host.refuse(name)
        else:
            self.host.answer(name, self.applied_index)

    def advance_clock(self) -> None:
        if self.host.ticks:
            self.record("tick")

    def apply(self) -> None:
        self.applied_index = min(self.applied_index + 1, self.commit)

    def store(self, index: int) -> None:
        self.saved_log += (self.entries[index - 1],)

    def written(self, index: int) -> None:
        self.commit = index
        if not self.host.lagging_apply:
            self.applied_index = index
        self.heartbeat()

    def failed(self, writes: list[int]) -> None:
        if len(writes) == 1:
            raise OSError("the stub stops")
        del self.entries[-len(writes) :]

    def vote_in(self, term: int) -> str | None:
        return self.host.name if term else None

    def disk_state(self) -> Json:
        return {"term": self.saved_term, "vote": self.vote_in(self.saved_term), "log": self.saved_log}

    def state(self) -> Json:
        vote = self.vote_in(self.term)
        return {"term": self.term, "vote": vote, "role": "follower", "commit": self.commit, "last": len(self.entries)}

    def log(self) -> list[Json]:
        return self.entries

    def applied(self) -> list[Json]:
        return self.entries[: self.applied_index]

    def describe(self, message: int) -> Json:
        return {"type": "Heartbeat", "term": 1, "commit": message}


if __name__ == "__main__":
    serve(Cluster("stub", Stub))
