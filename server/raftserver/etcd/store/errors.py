"""Store and server errors. They use etcd's exact codes and messages, because clients match on them.

Based on etcd's api/v3rpc/rpctypes/error.go. Each call creates a new exception, because an exception that has been
raised keeps its traceback.
"""

import enum
from functools import partial

from raftimpl.core.types import RaftError


class Code(enum.IntEnum):
    """The gRPC status codes that etcd uses."""

    CANCELLED = 1
    UNKNOWN = 2
    INVALID_ARGUMENT = 3
    DEADLINE_EXCEEDED = 4
    NOT_FOUND = 5
    RESOURCE_EXHAUSTED = 8
    FAILED_PRECONDITION = 9
    OUT_OF_RANGE = 11
    UNIMPLEMENTED = 12
    INTERNAL = 13
    UNAVAILABLE = 14


class RequestError(RaftError):
    """The reason why a request is refused. Errors with the same code and text are equal."""

    def __init__(self, code: Code, text: str) -> None:
        super().__init__(text)
        self.code = code
        self.text = text

    def __eq__(self, other: object) -> bool:
        return isinstance(other, RequestError) and (self.code, self.text) == (other.code, other.text)

    def __hash__(self) -> int:
        return hash((self.code, self.text))


def refusal(code: Code, text: str) -> partial[RequestError]:
    return partial(RequestError, code, f"etcdserver: {text}")


# Invalid requests
invalid_request = refusal(Code.INVALID_ARGUMENT, "invalid request")
empty_key = refusal(Code.INVALID_ARGUMENT, "key is not provided")
value_provided = refusal(Code.INVALID_ARGUMENT, "value is provided")
lease_provided = refusal(Code.INVALID_ARGUMENT, "lease is provided")
too_many_operations = refusal(Code.INVALID_ARGUMENT, "too many operations in txn request")
duplicate_key = refusal(Code.INVALID_ARGUMENT, "duplicate key given in txn request")

# Refused by the store
key_not_found = refusal(Code.INVALID_ARGUMENT, "key not found")
compacted = refusal(Code.OUT_OF_RANGE, "mvcc: required revision has been compacted")
future_revision = refusal(Code.OUT_OF_RANGE, "mvcc: required revision is a future revision")
lease_not_found = refusal(Code.NOT_FOUND, "requested lease not found")
no_space = refusal(Code.RESOURCE_EXHAUSTED, "mvcc: database space exceeded")
lease_exists = refusal(Code.FAILED_PRECONDITION, "lease already exists")
lease_ttl_too_large = refusal(Code.OUT_OF_RANGE, "too large lease TTL")

# Refused by the server: the request had no effect
no_leader = refusal(Code.UNAVAILABLE, "no leader")
too_many_requests = refusal(Code.RESOURCE_EXHAUSTED, "too many requests")
not_leader = refusal(Code.FAILED_PRECONDITION, "not leader")
bad_leader_transferee = refusal(Code.FAILED_PRECONDITION, "bad leader transferee")

# Refused membership changes
invalid_member_urls = refusal(Code.INVALID_ARGUMENT, "given member URLs are invalid")
member_not_found = refusal(Code.NOT_FOUND, "member not found")
peer_url_exists = refusal(Code.FAILED_PRECONDITION, "Peer URLs already exists")
not_enough_started = refusal(Code.FAILED_PRECONDITION, "re-configuration failed due to not enough started members")
too_many_learners = refusal(Code.FAILED_PRECONDITION, "too many learner members in cluster")
member_not_learner = refusal(Code.FAILED_PRECONDITION, "can only promote a learner member")
learner_not_ready = refusal(Code.FAILED_PRECONDITION, "can only promote a learner member which is in sync with leader")
unhealthy = refusal(Code.UNAVAILABLE, "unhealthy cluster")

# No answer: the request may still take effect
timed_out = refusal(Code.UNAVAILABLE, "request timed out")
stopped = refusal(Code.UNAVAILABLE, "server stopped")
transfer_timed_out = refusal(Code.UNAVAILABLE, "request timed out, leader transfer took too long")

# Only a server's own writes can get this, such as the expiry of a lease, because clients are served later.
awaits_base = partial(RequestError, Code.UNAVAILABLE, "raftproof: the recovered cluster has no new revision yet")

# Unlike etcd's "corrupt cluster", this concerns one server, so its code makes clients try another one.
diverged = partial(RequestError, Code.UNAVAILABLE, "raftproof: this server's data differs from the majority's")
