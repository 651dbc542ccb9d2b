"""The lives of leases, and their expiry, which no client requests.

A history records neither a lease's TTL nor its keep-alives, so a lease may expire at any time. The checker adds an
operation of unknown outcome for each expiry, and the search decides whether and when it takes effect.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from math import inf
from typing import Any

from raftproof.common.wording import listed_briefly
from raftproof.judging.history.events import UNKNOWN, ClientCall, ClientHistory, Operation
from raftproof.judging.history.models.etcd.messages import EXPIRE, EtcdMessages, KeyRange, LeasedPut, Maintenance
from raftproof.judging.history.models.etcd.store import EtcdExecution, EtcdStore
from raftproof.judging.history.values import text_of


class ExpiryCall(ClientCall):
    """The expiry of a lease, as an operation that may take effect at any time after its invocation, or never."""

    is_assumed = True

    @staticmethod
    def after(put: ClientCall, lease: int, number: int) -> ExpiryCall:
        """Return the expiry of `lease`, to which `put` attaches a key. A lease without keys expires unnoticed."""
        operation = Operation(EXPIRE, None, lease)
        return ExpiryCall(number, "lease expiry", operation, UNKNOWN, put.invoked, None, put.line)

    def __str__(self) -> str:
        return f"lease {self.operation.value} expires"

    @property
    def lines(self) -> str:
        return "assumed"


@dataclass(frozen=True)
class AssumedExpiry:
    """The expiry of a lease in the order that explains an accepted history.

    Attributes:
        lease: The id of the lease.
        keys: The keys that the expiry deleted. Without any, the expiry shows only in a new grant of the id.
        revision: The revision that it created; None if it deleted no key, or the history records no revisions.
    """

    lease: int
    keys: tuple[str, ...]
    revision: int | None

    def __str__(self) -> str:
        if not self.keys:
            return f"lease {self.lease}, which had no keys and was granted again"
        keys = listed_briefly([text_of(key) for key in self.keys])
        return f"lease {self.lease}, which deleted {keys}" + (f" at revision {self.revision}" if self.revision else "")


def leased_puts(call: ClientCall, messages: EtcdMessages) -> list[LeasedPut]:
    """Return the puts with a lease that `call` has executed or, if its outcome is unknown, may have executed."""
    if call.operation.function != "txn":
        return []
    request = messages.request(call.operation)
    response = messages.response(call.operation, call.result)
    branches = (request.success, request.failure)
    possible = branches if response is None else [branches[not response.succeeded]]
    return [put for branch in possible for put in branch if isinstance(put, LeasedPut)]


def leases_in(call: ClientCall, messages: EtcdMessages) -> list[tuple[Any, list[str]]]:
    """Return each lease that a request names, with the keys that it would attach to that lease."""
    if call.operation.function in ("grant", "revoke"):
        return [(call.operation.value, [])]
    if call.operation.function != "txn":
        return []
    request = messages.request(call.operation)
    return [(put.lease, [put.key]) for put in (*request.success, *request.failure) if isinstance(put, LeasedPut)]


class Leases:
    """How a history uses each lease id.

    Attributes:
        keys: The keys that any request attaches to each id.
        older: The ids of the leases that are assumed to have been granted before the history began.
        lives: For each id, how many leases may have had it. etcd allows an id to be granted again after its lease has
            ended.
        regranted: The ids with more than one life.
    """

    def __init__(self, history: ClientHistory, messages: EtcdMessages) -> None:
        self.keys: dict[Any, set[str]] = defaultdict(set)
        self.older: set[Any] = set()
        grants = [call for call in history.calls if call.operation.function == "grant"]
        granted_at: dict[Any, int] = {}  # for each id, the position from which a use needs no older lease
        if history.initial is UNKNOWN:
            # In an empty store, an id that the history asks for had no earlier lease. Its expiry could hide a loss.
            failed = (call for call in history.failed if call.operation.function == "grant")
            granted_at = {call.operation.value: 0 for call in (*grants, *failed)}
        for call in grants:
            if call.completed is not None:
                granted_at.setdefault(call.operation.value, call.completed)
        for call in history.calls:
            for lease, keys in leases_in(call, messages):
                self.keys[lease].update(keys)
                if lease and call.operation.function != "grant" and call.invoked < granted_at.get(lease, inf):
                    self.older.add(lease)
        self.lives = Counter([*self.older, *filter(None, (call.operation.value for call in grants))])
        self.regranted = {lease for lease, lives in self.lives.items() if lives > 1}

    def expiries(self, calls: Sequence[ClientCall], messages: EtcdMessages) -> list[ClientCall]:
        """Return one expiry for each lease that may have keys. They are numbered after `calls`."""
        first_puts: dict[int, ClientCall] = {}
        for call in calls if self.keys else ():
            for put in leased_puts(call, messages):
                first_puts.setdefault(put.lease, call)
        lives = [(call, lease) for lease, call in first_puts.items() for _ in range(self.lives[lease])]
        return [ExpiryCall.after(call, lease, number) for number, (call, lease) in enumerate(lives, len(calls))]

    def with_late_expiries(self, calls: Sequence[ClientCall], messages: EtcdMessages) -> Sequence[ClientCall]:
        """Return an equivalent history in which no lease can expire before a request that found it alive was sent.

        Otherwise, the search would notice only much later that it has let a lease expire too early.
        """
        if not any(call.is_assumed for call in calls):
            return calls
        # The last response is exempt, so that the order which is reported for a violation reaches up to it.
        last = max(call.completed or 0 for call in calls)
        answered = [call for call in calls if call.completed is not None and call.completed < last]
        revoked = {call.operation.value for call in answered if call.operation.function == "revoke"}
        last_puts: dict[Any, int] = {
            put.lease: call.invoked for call in answered for put in leased_puts(call, messages)
        }
        kept = []
        for call in calls:
            lease = call.operation.value
            if not call.is_assumed or lease in self.regranted:
                kept.append(call)
            elif lease not in revoked:
                kept.append(replace(call, invoked=last_puts.get(lease, call.invoked)))
        return sorted(kept, key=lambda call: call.invoked)

    def with_early_grants(self, calls: Sequence[ClientCall]) -> Sequence[ClientCall]:
        """Return an equivalent history in which the only grant of an id takes effect at once if it has timed out.

        No result can show that such a lease did not exist yet, so the search need not guess when it began.
        """
        return [
            replace(call, completed=call.invoked)
            if call.completed is None and call.operation.function == "grant" and self.lives[call.operation.value] == 1
            else call
            for call in calls
        ]


def awaited_lease_changes(
    messages: EtcdMessages, store: EtcdStore, unused: Sequence[ClientCall], pending: Sequence[ClientCall]
) -> Iterator[ClientCall]:
    """Yield the grants and revocations in `unused` that create no revision, but that another request may need now.

    Only a request for the same lease can notice such a change, so the change can wait for one.
    """
    users = (call for call in (*pending, *unused) if call.operation.function != "grant")
    used = {lease for call in users for lease, _ in leases_in(call, messages)}
    granted = {call.operation.value for call in pending if call.operation.function == "grant"}
    for call in unused:
        function = call.operation.function
        lease: Any = call.operation.value
        is_needed = function == "grant" and lease in used
        if is_needed or (function == "revoke" and lease in granted and not store.has_keys(lease)):
            yield call


def expiries_in(executions: Iterable[tuple[ClientCall, EtcdExecution]]) -> Iterator[AssumedExpiry]:
    """Yield the expiries that some operations assume, given the operations in order and with their effects."""
    proven: set[Any] = set()  # the live leases that do not merely rest on a timed-out grant or an assumption
    for call, execution in executions:
        function = call.operation.function
        lease: Any = call.operation.value
        if call.is_assumed and execution.writes:
            revision = execution.store.revision
            yield AssumedExpiry(lease, tuple(execution.writes), revision + 1 if revision else None)
        if function == "grant" and lease and call.completed is not None:
            if lease in proven:
                yield AssumedExpiry(lease, (), None)
            proven.add(lease)
        elif function in ("revoke", EXPIRE) and not execution.store.is_live(lease):
            proven.discard(lease)
        proven.update(record.lease for record in execution.writes.values() if record)


class ExpiryHints:
    """Lets a lease expire only just before an operation that would notice it, in a history without revisions.

    Any other operation has the same effect before and after the expiry, so the expiry can wait. Without this rule, the
    search would try every subset of the live leases.
    """

    are_forced = False

    def __init__(
        self, messages: EtcdMessages, step: Callable[[EtcdStore, Operation, Any], object], counts_versions: bool
    ) -> None:
        self._messages = messages
        self._step = step
        self._counts_versions = counts_versions

    def next_writes(self, state: Any, unused: Iterable[ClientCall], pending: Sequence[ClientCall]) -> list[ClientCall]:
        unused = list(unused)
        requested = [call for call in unused if not call.is_assumed]
        noticing = [call for call in (*pending, *requested) if self._may_notice(state, call)]
        leases = {lease for call in noticing for lease in self._leases_of(state, call)}
        return [call for call in unused if not call.is_assumed or call.operation.value in leases]

    def _may_notice(self, store: EtcdStore, call: ClientCall) -> bool:
        if self._counts_versions or call.operation.function == "grant":  # even a put notices: its version restarts
            return True
        if call.completed is None:
            return call.operation.function == "cas" or bool(self._messages.request(call.operation).compare)
        return self._step(store, call.operation, call.result) is None

    def _leases_of(self, store: EtcdStore, call: ClientCall) -> Iterator[int]:
        """Yield the leases of the keys that `call` may touch, and the lease that it grants."""
        request = self._messages.request(call.operation)
        parts: list[Any] = [*request.compare, *request.success, *request.failure]
        for part in parts:
            if isinstance(part, KeyRange):
                yield from (record.lease for _, record in store.covered(part))
            elif isinstance(part, Maintenance):
                yield part.number
            elif record := store.get(part.key):
                yield record.lease
