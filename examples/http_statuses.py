"""The HTTP statuses with which the web examples answer a failed request."""

from raftserver.node import Reason, RequestFailedError

FINAL_STATUSES = {
    Reason.INVALID_COMMAND: 400,
    Reason.NO_KEY_LIFETIME: 400,  # the client has made up its own Idempotency-Key
    Reason.ALREADY_APPLIED: 409,
    Reason.EXPIRED_REQUEST_ID: 410,  # only the state can tell whether an earlier attempt has counted
    Reason.REUSED_REQUEST_ID: 422,
}


def status_for(error: RequestFailedError) -> int:
    """Return 503 if a retry may succeed, or else a status after which the client should give up."""
    return FINAL_STATUSES.get(error.reason, 503)
