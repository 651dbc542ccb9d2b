"""Health probes: the /health, /livez and /readyz endpoints, and the grpc.health.v1.Health service."""

import asyncio
from collections.abc import AsyncIterator
from http import HTTPStatus
from urllib.parse import parse_qs

from google.protobuf.wrappers_pb2 import Int32Value, StringValue

from raftimpl.etcd.backend import Backend
from raftimpl.etcd.service import ApiMethod, CallKind
from raftimpl.etcd.wire.http_server import HttpRequest, HttpResponse, plain
from raftimpl.etcd.wire.json_codec import written
from raftimpl.store.errors import Code, RequestError

READ_TIMEOUT_S = 1.0
"""Time in which a healthy server can confirm a read."""

CHECKS = {
    "/livez": ["serializable_read"],
    "/readyz": ["data_corruption", "serializable_read", "linearizable_read", "non_learner"],
}
CHECKS |= {f"{path}/{check}": [check] for path, checks in CHECKS.items() for check in checks}
PROBES = ("/health", *CHECKS)

# Values of grpc.health.v1.HealthCheckResponse.ServingStatus
SERVING = 1
SERVICE_UNKNOWN = 3


async def probe(backend: Backend, request: HttpRequest) -> HttpResponse:
    """Answer a request for one of PROBES."""
    query = parse_qs(request.query, keep_blank_values=True)
    excluded = query.get("exclude", [])
    if request.path == "/health":
        reason = await unhealthy_reason(backend, "NOSPACE" in excluded, query.get("serializable") == ["true"])
        body = written({"health": "false" if reason else "true", "reason": reason})
        return plain(HTTPStatus.SERVICE_UNAVAILABLE, body) if reason else HttpResponse(HTTPStatus.OK, body.encode())
    failures = {check: await failure_of(backend, check) for check in CHECKS[request.path] if check not in excluded}
    lines = "".join(
        f"[-]{check} failed: {reason}\n" if reason else f"[+]{check} ok\n" for check, reason in failures.items()
    )
    if any(failures.values()):
        return plain(HTTPStatus.SERVICE_UNAVAILABLE, lines)
    return plain(HTTPStatus.OK, f"{lines}ok" if "verbose" in query else "ok")


async def unhealthy_reason(backend: Backend, ignores_alarm: bool, is_serializable: bool) -> str:
    if backend.diverged.is_set():
        return "ALARM CORRUPT"
    if backend.store.alarms and not ignores_alarm:
        return "ALARM NOSPACE"
    if is_serializable:
        return ""
    if not backend.leader:
        return "RAFT NO LEADER"
    failure = await failure_of(backend, "linearizable_read")
    return f"RANGE ERROR:{failure}" if failure else ""


async def failure_of(backend: Backend, check: str) -> str | None:
    """Return why a check fails, or None if it passes. Any server that responds passes `serializable_read`."""
    if check == "data_corruption" and backend.diverged.is_set():
        return "alarm activated: CORRUPT"
    if check == "linearizable_read":
        try:
            async with asyncio.timeout(READ_TIMEOUT_S):
                await backend.confirm_read()
        except (RequestError, TimeoutError) as error:
            return str(error) or "no quorum has confirmed a read"
    return "not supported for learner" if check == "non_learner" and backend.is_learner else None


def health_methods() -> list[ApiMethod]:
    """Return gRPC's health service. On the wire, its messages equal protobuf's wrappers of a string and a number."""

    async def check(service: StringValue) -> Int32Value:
        if service.value:
            raise RequestError(Code.NOT_FOUND, "unknown service")
        return Int32Value(value=SERVING)

    async def watch(service: StringValue) -> AsyncIterator[Int32Value]:
        yield Int32Value(value=SERVICE_UNKNOWN if service.value else SERVING)
        await asyncio.Event().wait()  # the status never changes

    return [
        ApiMethod("grpc.health.v1.Health", "Check", CallKind.UNARY, StringValue, check),
        ApiMethod("grpc.health.v1.Health", "Watch", CallKind.SERVER_STREAM, StringValue, watch),
    ]
