"""The counts in the judgement of a trace."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from raftproof.judgement import Details


@dataclass(frozen=True)
class TraceDetails(Details):
    """The number of servers in a trace, and how often each action of the specification was taken."""

    servers: int
    actions: Mapping[str, int]

    def lines(self) -> Iterator[str]:
        yield f"servers: {self.servers}"
        yield f"actions: {counts_text(self.actions) or 'none'}"


@dataclass(frozen=True)
class EtcdTraceDetails(Details):
    """The number of servers in a trace of etcd's Raft, and that of its events of each kind."""

    servers: int
    events: Mapping[str, int]

    def lines(self) -> Iterator[str]:
        yield f"servers: {self.servers}"
        yield f"events: {counts_text(self.events)}"


def counts_text(counts: Mapping[str, int]) -> str:
    return ", ".join(f"{name} {count:,}" for name, count in counts.items())
