"""Runtime checks for the core: validation of each input before a step, and invariants after the step.

Any message that a correct server could have sent passes validation, no matter how stale or reordered it is.
"""

from collections.abc import Callable, Collection, Iterator
from itertools import pairwise

from msgspec.structs import asdict

from raftimpl.core.types import (
    AppendEntries,
    AppendEntriesResponse,
    Compact,
    Configuration,
    Input,
    InstallSnapshot,
    InvariantViolationError,
    Log,
    MalformedInputError,
    Message,
    Persist,
    PreVoteResponse,
    Receive,
    RequestPreVote,
    RequestVote,
    Role,
    ServerState,
    Step,
    TransferLeadership,
    durable,
)
from raftspec import properties

MAX_SERVER_ID = 9_999
"""The highest server id. Ids are never reused, so this also limits how many times servers can be replaced."""

MAX_INT64 = 2**63 - 1

# Validation of inputs


def check_input(state: ServerState, voters: Collection[int], input: Input) -> None:
    """Raise MalformedInputError if `input` is invalid for a server with this state and these voters."""
    if not isinstance(input, Input):
        raise MalformedInputError(f"not an input of the core: {input!r}")
    if isinstance(input, TransferLeadership) and input.target not in voters:
        raise MalformedInputError(f"server {input.target!r} cannot lead this cluster of {sorted(voters)}")
    if isinstance(input, Compact) and input.last_included_index > state.commit_index:
        raise MalformedInputError(
            f"server {state.id} cannot compact its log up to {input.last_included_index}: it has applied entries up to "
            f"{state.commit_index}"
        )
    if isinstance(input, Receive):
        for fault in message_faults(state, input):
            raise MalformedInputError(f"server {state.id} got a malformed message from {input.sender}: {fault}")


def message_faults(state: ServerState, input: Receive) -> Iterator[str]:  # noqa: C901 - one case for each message
    """Yield a description of each defect in a received message.

    The sender does not have to be a member, because this server's configuration may be out of date.
    """
    sender = input.sender
    message = input.message
    if sender == state.id or not 0 <= sender <= MAX_SERVER_ID:
        yield f"invalid sender {sender!r}: expected the id of another server, from 0 to {MAX_SERVER_ID}"
    if not isinstance(message, Message):
        yield f"{message!r} is not a message"
        return
    yield from number_faults(message)
    if message.term == 0 and not isinstance(message, RequestPreVote | PreVoteResponse):
        yield f"term 0 in {message!r}: the first election is in term 1"
    match message:
        case RequestVote() | RequestPreVote():
            yield from entry_faults("last log", message.last_log_index, message.last_log_term, message.term)
        case AppendEntries():
            yield from entry_faults("prev log", message.prev_log_index, message.prev_log_term, message.term)
            terms = [max(message.prev_log_term, 1), *(entry.term for entry in message.entries), message.term]
            if any(term > following for term, following in pairwise(terms)):
                yield f"from the previous entry to the message, terms must be at least 1 and not decrease: {terms}"
            yield from configuration_faults([entry.configuration for entry in message.entries])
        case AppendEntriesResponse(success=False, index=index, conflict_index=conflict_index):
            if index > 0 and not 1 <= conflict_index <= index:
                yield f"conflict_index {conflict_index} is not from 1 to the rejected index {index}"
        case InstallSnapshot(snapshot=snapshot):
            last = snapshot.last_included_index
            if last == 0:
                yield "last_included_index is 0: the snapshot is empty"
            yield from entry_faults("last included", last, snapshot.last_included_term, message.term)
            yield from configuration_faults([snapshot.configuration])


def number_faults(message: Message, max_number: int = MAX_INT64) -> Iterator[str]:
    """Yield a description of each number in a message that is out of range. A `request_id` may have any value."""
    numbers = asdict(message)
    if isinstance(message, InstallSnapshot):
        numbers = numbers | {"last_included_index": message.snapshot.last_included_index}
    for name, number in numbers.items():
        if type(number) is int and not 0 <= number <= max_number and name != "request_id":
            yield f"{name} {number} is not from 0 to {max_number}"


def entry_faults(name: str, index: int, term: int, message_term: int) -> Iterator[str]:
    """Yield the reasons why no entry with this index and term can appear in a message from `message_term`."""
    if (index == 0) != (term == 0):
        yield f"no log has an entry with {name} index {index} and term {term}"
    if term > message_term:
        yield f"{name} term {term} is above the message's own term {message_term}"


def configuration_faults(configurations: list[Configuration | None]) -> Iterator[str]:
    """Yield a description of each configuration that has no voters or contains an invalid server id."""
    for configuration in filter(None, configurations):
        ids = configuration.members | configuration.removed
        if not all(configuration.voter_sets) or min(ids) < 0 or max(ids) > MAX_SERVER_ID:
            yield f"{configuration!r} has no voters, or server ids that are not from 0 to {MAX_SERVER_ID}"


# Invariants that every step must satisfy. Both the model checker and the driver of a real server check them.


def terms_never_go_back(before: ServerState, step: Step) -> bool:
    """current_term increases monotonically (Figure 2, State)."""
    return step.state.current_term >= before.current_term


def commit_index_never_goes_back(before: ServerState, step: Step) -> bool:
    """commit_index increases monotonically while the server is running (Figure 2, State)."""
    return step.state.commit_index >= before.commit_index


def match_index_never_goes_back(before: ServerState, step: Step) -> bool:
    """match_index increases monotonically while the server remains the leader of a term (Figure 2, State)."""
    after = step.state
    if not (leads(before) and leads(after) and before.current_term == after.current_term):
        return True
    # The lengths may differ, because match_index grows when a server joins.
    return all(old <= new for old, new in zip(before.match_index, after.match_index, strict=False))


def next_index_follows_match_index(before: ServerState, step: Step) -> bool:
    """next_index stays above match_index, so a leader never resends acknowledged entries (section 5.3)."""
    after = step.state
    progress = enumerate(zip(after.next_index, after.match_index, strict=True))
    return all(next_index > match_index for server, (next_index, match_index) in progress if server != after.id)


def one_vote_per_term(before: ServerState, step: Step) -> bool:
    """A server never changes its vote within a term (section 5.2)."""
    after = step.state
    return before.current_term != after.current_term or before.voted_for is None or before.voted_for == after.voted_for


def leader_append_only(before: ServerState, step: Step) -> bool:
    """A leader never overwrites or deletes entries in its log (section 5.3)."""
    both_lead = leads(before) and leads(step.state)
    return not both_lead or has_entries_of(step.state.log, before.log, before.log.last_index)


def committed_entries_stay(before: ServerState, step: Step) -> bool:
    """Committed entries never change, and always remain in the log or its snapshot (section 5.4)."""
    after = step.state
    contains_all = after.log.snapshot.last_included_index <= after.commit_index <= after.log.last_index
    return contains_all and has_entries_of(after.log, before.log, before.commit_index)


def snapshots_only_advance(before: ServerState, step: Step) -> bool:
    """A snapshot is only ever replaced by a more recent one (section 7)."""
    old = before.log.snapshot
    new = step.state.log.snapshot
    return new == old or new.last_included_index > old.last_included_index


def persist_first(before: ServerState, step: Step) -> bool:
    """A step that changes durable state writes it to disk before any other output (Figure 2, State)."""
    changed = durable(before) != durable(step.state)
    writes = [isinstance(output, Persist) for output in step.outputs]
    return writes == [changed and position == 0 for position in range(len(writes))] and any(writes) == changed


def has_entries_of(log: Log, other: Log, last: int) -> bool:
    """Return whether two logs agree up to index `last`, ignoring entries that either log has compacted."""
    first = max(log.first_index, other.first_index)
    return log.after(first - 1, last + 1 - first) == other.after(first - 1, last + 1 - first) if first <= last else True


def leads(state: ServerState) -> bool:
    """Return whether the server is a leader."""
    return state.role is Role.LEADER


INVARIANTS: dict[str, Callable[[ServerState, Step], bool]] = {
    properties.TERMS_NEVER_GO_BACK.name: terms_never_go_back,
    properties.COMMIT_INDEX_NEVER_GOES_BACK.name: commit_index_never_goes_back,
    properties.MATCH_INDEX_NEVER_GOES_BACK.name: match_index_never_goes_back,
    properties.NEXT_INDEX_FOLLOWS_MATCH_INDEX.name: next_index_follows_match_index,
    properties.ONE_VOTE_PER_TERM.name: one_vote_per_term,
    properties.LEADER_APPEND_ONLY.name: leader_append_only,
    properties.COMMITTED_ENTRIES_STAY.name: committed_entries_stay,
    properties.SNAPSHOTS_ONLY_ADVANCE.name: snapshots_only_advance,
    properties.PERSIST_FIRST.name: persist_first,
}


def require_invariants(before: ServerState, step: Step) -> None:
    """Raise InvariantViolationError if the step from the state `before` violates one of `INVARIANTS`."""
    for name, holds in INVARIANTS.items():
        if not holds(before, step):
            raise InvariantViolationError(
                f"server {before.id} violates {name!r}: {summary(before)} became {summary(step.state)}"
            )


def summary(state: ServerState) -> str:
    """Describe a server's state for an error message, without revealing any client data."""
    log = state.log
    vote = "no vote" if state.voted_for is None else f"voted for server {state.voted_for}"
    end = f"log ending at index {log.last_index} of term {log.last_term}" if log.last_index else "empty log"
    return f"({state.role.value} of term {state.current_term}, {vote}, {end}, commit index {state.commit_index})"
