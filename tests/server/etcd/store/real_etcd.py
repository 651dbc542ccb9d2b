"""A real etcd on this machine, and a client of its JSON gateway that uses the requests of the store."""

import base64
import json
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from raftserver.etcd.store.errors import Code, RequestError
from raftserver.etcd.store.requests import (
    Compaction,
    Compare,
    CompareTarget,
    DeleteRange,
    DeleteRangeResponse,
    EmptyResponse,
    KeyEvent,
    LeaseGrant,
    LeaseKeepAlive,
    LeaseResponse,
    LeaseRevoke,
    Operation,
    OperationResponse,
    Put,
    PutResponse,
    Range,
    RangeResponse,
    Response,
    StoredKeyValue,
    Txn,
    TxnResponse,
    Write,
)
from raftserver.torture.processes.ports import free_ports
from tests.support import toolchains

Json = dict[str, Any]

SECONDS_TO_START = 30


class Etcd:
    """A client that sends one request at a time."""

    def __init__(self, url: str) -> None:
        self.url = url

    def ask(self, request: Write | Range) -> Response:
        """Return the response as one of the store. Raises RequestError if etcd refuses."""
        path, body, response_of = FORMS[type(request)]
        return response_of(self.post(path, body(request)))

    def post(self, path: str, body: Json) -> Json:
        with self.open(path, body) as answer:
            return json.loads(answer.readline())

    def open(self, path: str, body: Json) -> Any:
        data = json.dumps(body).encode()
        try:
            return urllib.request.urlopen(urllib.request.Request(self.url + path, data), timeout=20)
        except urllib.error.HTTPError as refusal:
            with refusal:
                response = json.load(refusal)
            raise RequestError(Code(response["code"]), response["message"]) from None

    def lease(self, id: int) -> tuple[int, list[bytes]]:
        """Return the granted TTL of a lease and its keys."""
        response = self.post("/v3/lease/timetolive", {"ID": id, "keys": True})
        return int(response["grantedTTL"]), sorted(map(base64.b64decode, response.get("keys", [])))

    def leases(self) -> list[int]:
        return sorted(int(each["ID"]) for each in self.post("/v3/lease/leases", {}).get("leases", []))

    def events(self, from_revision: int, to_revision: int) -> Iterator[KeyEvent]:
        """Yield all changes from one revision to another, received by a watch."""
        everything = {"key": text(b"\0"), "range_end": text(b"\0"), "start_revision": from_revision, "prev_kv": True}
        with self.open("/v3/watch", {"create_request": everything}) as stream:
            for line in stream:
                events = [event_of(response) for response in json.loads(line)["result"].get("events", [])]
                yield from events
                if events and events[-1].kv.mod_revision == to_revision:  # those of one revision come together
                    return


@contextmanager
def running_etcd(directory: Path) -> Iterator[Etcd]:
    """Run an etcd within a context."""
    client, peer = (f"http://127.0.0.1:{port}" for port in free_ports(2))
    command = [
        toolchains.etcd(), "--name", "s", "--data-dir", str(directory / "data"),
        "--log-level", "error", "--logger", "zap",
        "--listen-client-urls", client, "--advertise-client-urls", client,
        "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", f"s={peer}",
    ]  # fmt: skip
    with (directory / "etcd.log").open("wb") as log, subprocess.Popen(command, stdout=log, stderr=log) as process:
        try:
            wait_until_healthy(client)
            yield Etcd(client)
        finally:
            process.kill()


def wait_until_healthy(url: str) -> None:
    deadline = time.monotonic() + SECONDS_TO_START
    while True:
        try:
            with urllib.request.urlopen(url + "/health", timeout=5) as answer:
                if json.load(answer)["health"] == "true":
                    return
        except OSError:
            if time.monotonic() > deadline:
                raise
        time.sleep(0.05)


# From ours to etcd's


def text(data: bytes) -> str:
    return base64.b64encode(data).decode()


def fields(request: Any, **others: object) -> Json:
    values = {name: getattr(request, name) for name in request.__struct_fields__}
    return {name: text(value) if isinstance(value, bytes) else value for name, value in {**values, **others}.items()}


def compare_body(compare: Compare) -> Json:
    body = fields(compare)
    operand = {CompareTarget.CREATE: "create_revision", CompareTarget.MOD: "mod_revision"}
    body[operand.get(compare.target, compare.target.name.lower())] = body.pop("value")
    return body


def txn_body(request: Txn) -> Json:
    return {
        "compare": list(map(compare_body, request.compare)),
        "success": list(map(operation_body, request.success)),
        "failure": list(map(operation_body, request.failure)),
    }


def operation_body(operation: Operation) -> Json:
    name = {Range: "request_range", Put: "request_put", DeleteRange: "request_delete_range", Txn: "request_txn"}
    return {name[type(operation)]: FORMS[type(operation)][1](operation)}


# And back


def revision_of(response: Json) -> int:
    return int(response.get("header", {}).get("revision", 0))


def key_value_of(response: Json) -> StoredKeyValue:
    numbers = (int(response.get(name, 0)) for name in ("create_revision", "mod_revision", "version"))
    value = base64.b64decode(response.get("value", ""))
    return StoredKeyValue(base64.b64decode(response["key"]), *numbers, value, int(response.get("lease", 0)))


def event_of(response: Json) -> KeyEvent:
    before = response.get("prev_kv")
    return KeyEvent(
        key_value_of(response["kv"]), response.get("type") == "DELETE", key_value_of(before) if before else None
    )


def range_of(response: Json) -> RangeResponse:
    kvs = tuple(map(key_value_of, response.get("kvs", [])))
    return RangeResponse(revision_of(response), kvs, response.get("more", False), int(response.get("count", 0)))


def put_of(response: Json) -> PutResponse:
    return PutResponse(revision_of(response), key_value_of(response["prev_kv"]) if "prev_kv" in response else None)


def deletion_of(response: Json) -> DeleteRangeResponse:
    kvs = tuple(map(key_value_of, response.get("prev_kvs", [])))
    return DeleteRangeResponse(revision_of(response), int(response.get("deleted", 0)), kvs)


def txn_of(response: Json) -> TxnResponse:
    responses = tuple(map(operation_response_of, response.get("responses", [])))
    return TxnResponse(revision_of(response), response.get("succeeded", False), responses)


def operation_response_of(response: Json) -> OperationResponse:
    ((name, response),) = response.items()
    kinds: dict[str, Callable[[Json], OperationResponse]] = {
        "response_range": range_of,
        "response_put": put_of,
        "response_delete_range": deletion_of,
        "response_txn": txn_of,
    }
    return kinds[name](response)


def grant_of(response: Json) -> LeaseResponse:
    return LeaseResponse(revision_of(response), int(response["ID"]), int(response["TTL"]))


def keep_alive_of(response: Json) -> LeaseResponse:
    result = response["result"]
    return LeaseResponse(revision_of(result), int(result["ID"]), int(result.get("TTL", 0)))


FORMS: dict[type, tuple[str, Callable[[Any], Json], Callable[[Json], Response]]] = {
    Range: ("/v3/kv/range", fields, range_of),
    Put: ("/v3/kv/put", fields, put_of),
    DeleteRange: ("/v3/kv/deleterange", fields, deletion_of),
    Txn: ("/v3/kv/txn", txn_body, txn_of),
    Compaction: ("/v3/kv/compaction", fields, lambda response: EmptyResponse(revision_of(response))),
    LeaseGrant: ("/v3/lease/grant", lambda request: {"ID": request.id, "TTL": request.ttl}, grant_of),
    LeaseRevoke: (
        "/v3/lease/revoke",
        lambda request: {"ID": request.id},
        lambda response: EmptyResponse(revision_of(response)),
    ),
    LeaseKeepAlive: ("/v3/lease/keepalive", lambda request: {"ID": request.id}, keep_alive_of),
}  # fmt: skip
