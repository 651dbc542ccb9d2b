"""The counts that are reported with the verdict on a trace."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from raftproof.common.wording import counted, sentence
from raftproof.judging.judgement import Details


@dataclass(frozen=True)
class TraceDetails(Details):
    """Statistics about a trace: the number of servers, and how often each action of the specification was taken.

    Our safety proof for asynchronous disk writes makes assumptions, such as that no write fails. For a trace with such
    writes, the last two fields count the steps that do and do not meet them.
    """

    servers: int
    actions: Mapping[str, int]
    steps_within_queue_model: int = 0
    steps_beyond_queue_model: int = 0

    def overview(self) -> Iterator[str]:
        yield f"The trace involves {counted(self.servers, 'server')}."
        if self.steps_beyond_queue_model:
            yield f"Pending writes: {beyond_queue_model_text(self.steps_beyond_queue_model)}"

    def lines(self) -> Iterator[str]:
        yield f"Servers: {self.servers}"
        yield f"Actions: {counts_text(self.actions) or 'none'}"
        for label, text in queue_model_rows(self.steps_within_queue_model, self.steps_beyond_queue_model):
            yield sentence(f"{label}: {text}")


@dataclass(frozen=True)
class EtcdTraceDetails(Details):
    """Statistics about an etcd trace: the number of servers, and how often each kind of event occurred."""

    servers: int
    events: Mapping[str, int]

    def overview(self) -> Iterator[str]:
        yield f"The trace involves {counted(self.servers, 'server')}."

    def lines(self) -> Iterator[str]:
        yield f"Servers: {self.servers}"
        yield f"Events: {counts_text(self.events)}"


def beyond_queue_model_text(steps: int) -> str:
    return f"only the safety properties were checked in {counted(steps, 'step')} that the proof does not cover"


def queue_model_rows(within: int, beyond: int) -> Iterator[tuple[str, str]]:
    """Yield report rows that say how many steps our safety proof for asynchronous disk writes covers, or does not."""
    if within or beyond:
        yield (
            "checked against the proved model of pending writes",
            f"{counted(within, 'step')} in which only entries may be pending",
        )
        yield (
            "checked against the safety properties",
            f"{counted(beyond, 'step')} with a pending term or vote, "
            "with a message queued since an earlier term, or after a failed write",
        )


def counts_text(counts: Mapping[str, int]) -> str:
    return ", ".join(f"{name} {count:,}" for name, count in counts.items())
