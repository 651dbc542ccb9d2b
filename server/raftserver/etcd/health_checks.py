"""Health checks: the /health, /livez and /readyz endpoints, and the grpc.health.v1.Health service."""

import asyncio
from collections.abc import AsyncIterator
from http import HTTPStatus
from urllib.parse import parse_qs

from google.protobuf.wrappers_pb2 import Int32Value, StringValue

from raftserver.etcd.api_methods import ApiMethod, CallKind
from raftserver.etcd.backend_interface import Backend
from raftserver.etcd.store.errors import Code, RequestError
from raftserver.etcd.wire.http_server import HttpRequest, HttpResponse, plain
from raftserver.etcd.wire.json_codec import written

READ_TIMEOUT_S = 1.0
"""How long a health check waits for a linearizable read before it fails."""

CHECKS = {
    "/livez": ["serializable_read"],
    "/readyz": ["data_corruption", "serializable_read", "linearizable_read", "non_learner"],
}
CHECKS |= {f"{path}/{check}": [check] for path, checks in CHECKS.items() for check in checks}
HEALTH_PATHS = ("/health", *CHECKS)

# Values of grpc.health.v1.HealthCheckResponse.ServingStatus
SERVING = 1
NOT_SERVING = 2
SERVICE_UNKNOWN = 3

STATUS_POLL_S = 1.0

DISPUTE = "ALARM CORRUPT (undecided): the servers' data differs, and no majority has decided which is right"
"""The warning that health checks show during a dispute. They still pass, or a load balancer would drop every server."""


async def answer_health_check(backend: Backend, request: HttpRequest) -> HttpResponse:
    """Answer a request for one of HEALTH_PATHS."""
    query = parse_qs(request.query, keep_blank_values=True)
    excluded = query.get("exclude", [])
    if request.path == "/health":
        reason = await unhealthy_reason(backend, "NOSPACE" in excluded, query.get("serializable") == ["true"])
        reasons = filter(None, (reason, DISPUTE if backend.is_disputed else ""))
        body = written({"health": "false" if reason else "true", "reason": "; ".join(reasons)})
        return plain(HTTPStatus.SERVICE_UNAVAILABLE, body) if reason else HttpResponse(HTTPStatus.OK, body.encode())
    failures = {check: await failure_of(backend, check) for check in CHECKS[request.path] if check not in excluded}
    lines = "".join(
        f"[-]{check} failed: {reason}\n" if reason else f"[+]{check} ok\n" for check, reason in failures.items()
    )
    warning = f"[!]data_corruption: {DISPUTE}\n" if backend.is_disputed and "data_corruption" in failures else ""
    if any(failures.values()):
        return plain(HTTPStatus.SERVICE_UNAVAILABLE, lines + warning)
    return plain(HTTPStatus.OK, f"{lines}{warning}ok" if "verbose" in query else "ok")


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
        except RequestError as error:
            return str(error)
        except TimeoutError:
            return f"a read has timed out: {backend.read_timeout_cause()}"
    return "not supported for learner" if check == "non_learner" and backend.is_learner else None


def health_methods(backend: Backend) -> list[ApiMethod]:
    """Return gRPC's health service. On the wire, its messages equal protobuf's wrappers of a string and a number."""

    def status_of(service: StringValue) -> int:
        if service.value:
            return SERVICE_UNKNOWN
        return NOT_SERVING if backend.diverged.is_set() else SERVING

    async def check(service: StringValue) -> Int32Value:
        if service.value:
            raise RequestError(Code.NOT_FOUND, "unknown service")
        return Int32Value(value=status_of(service))

    async def watch(service: StringValue) -> AsyncIterator[Int32Value]:
        while True:
            status = status_of(service)
            yield Int32Value(value=status)
            while status_of(service) == status:
                await asyncio.sleep(STATUS_POLL_S)

    return [
        ApiMethod("grpc.health.v1.Health", "Check", CallKind.UNARY, StringValue, check),
        ApiMethod("grpc.health.v1.Health", "Watch", CallKind.SERVER_STREAM, StringValue, watch),
    ]
