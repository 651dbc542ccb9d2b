"""What an adapter supports in one run: what it declares at the start, and the requests that it refuses later."""

from typing import get_args

from raftproof.common.wording import printable
from raftproof.judging.adapter.clocks import ASSUMED_CLOCK, TimerKind
from raftproof.judging.adapter.duties.catalogue import DUTIES
from raftproof.judging.adapter.duties.elections import campaign_at_timeout
from raftproof.judging.adapter.protocol import AdapterError, AdapterResponse, ClusterSetup, OptionalKind, PauseKind
from raftproof.judging.monitors.contract import Contract

PAUSE_EVENTS = frozenset(get_args(PauseKind))


class Support:
    """The requests, timers and promises of an adapter in one run. The constructor raises AdapterError.

    Attributes:
        contract: What the run is judged against.
        can: The declared capabilities that apply to this run.
        cannot: The capabilities that the adapter lacks, with its reasons.
        has_ticks: Whether the library's own timers run: in a run with ticks, or always with "own_timers".
        clock: The declared timers if the run has ticks, and otherwise those that the protocol assumes.
        own_promises: The duties that the adapter itself promises for this run.
        promises: The duties that the adapter or the setup makes mandatory for this run, unless the design waives them.
        unsupported: The kinds of requests that the adapter has refused, with its reasons.
        made_of_ticks: The timers that the adapter cannot fire on request, so that we advance the clock instead.
    """

    def __init__(self, name: str, setup: ClusterSetup, response: AdapterResponse, contract: Contract) -> None:
        assert response.header is not None
        options = setup.options
        self.contract = contract
        self.implementation = response.implementation or ""
        self.header = response.header
        self.network = setup.network or self.header.network
        # With pending writes, each write is a separate event, so there is no need to crash in the middle of a step.
        self.can = frozenset(response.can) - ({"crash_after"} if options.pending_writes else set())
        self.can -= {"check_quorum", "hears_leader"} if options.ticks else set()  # the library's timers decide
        self.cannot = {capability: printable(reason) for capability, reason in response.cannot.items()}
        self.declared_options = response.options
        self.declared_clock = response.clock
        self.has_ticks = options.ticks or "own_timers" in self.can
        self.clock = response.clock if response.clock and self.has_ticks else ASSUMED_CLOCK
        self.own_promises = frozenset(response.promises)
        self.promises = self.own_promises.union(setup.promises).difference(contract.waived)
        if "own_timers" in self.cannot:  # the kit does not know how long to wait for a campaign
            self.promises -= {campaign_at_timeout.name}
        if unknown := sorted(self.promises - DUTIES.keys()):
            advice = "`raftproof docs reference/guards` lists them"
            raise AdapterError(f"{name} promises {unknown[0]!r}: expected the name of a duty; {advice}")
        self.unsupported: dict[str, str] = {}
        self.made_of_ticks: set[str] = set()
        self._undeclared = set(get_args(OptionalKind)) - self.can
        self._undeclared |= set(get_args(TimerKind)) if options.ticks else PAUSE_EVENTS
        self._undeclared |= set() if self.has_ticks else {"tick"}

    def allows(self, do: str) -> bool:
        """Return whether the adapter supports a request in this run. `do` is the request's name, such as "compact"."""
        return do not in self.unsupported and do not in self._undeclared

    def note_unbounded_drift(self) -> None:
        """Stop sending reads unless the library serves them without a lease, because the clocks now drift freely."""
        if "lease_free_reads" not in self.can:
            self._undeclared.add("read")
