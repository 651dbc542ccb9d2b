"""/version, /health and /metrics, messages as JSON, and the separate protobuf pool."""

import asyncio
import json
import pkgutil
import re
import subprocess
import sys
from importlib import import_module

import pytest
from google.protobuf import json_format
from hypothesis import given
from hypothesis import strategies as st
from prometheus_client.parser import text_string_to_metric_families

from raftserver.etcd.proto import election_pb2, lock_pb2
from raftserver.etcd.proto import rpc_pb2 as rpc
from raftserver.etcd.wire.json_codec import all_from_json, from_json, to_json
from tests.conftest import ROOT
from tests.server.etcd.api_server import Served, refusal, run
from tests.server.etcd.wire.test_client_port import talk


def test_the_version_page_names_etcd_and_raftproof() -> None:
    async def scenario(one: Served) -> None:
        status, body = await one.http("GET", "/version?pretty")
        versions = json.loads(body)
        assert (status, versions["etcdserver"], versions["etcdcluster"]) == (200, "3.5.36", "3.5.0")
        assert re.fullmatch(r"\d+\.\d+\.\d+.*", versions["raftproof"])

    run(scenario)


@pytest.mark.parametrize("trouble", ["leader", "delay"])
def test_health(trouble: str) -> None:
    async def scenario(one: Served) -> None:
        assert await one.http("GET", "/health") == (200, '{"health":"true","reason":""}')
        setattr(one.backend, trouble, 0 if trouble == "leader" else 60)
        reason = "RAFT NO LEADER" if trouble == "leader" else "RANGE ERROR:a read has timed out: the backend is slow"
        assert await one.http("GET", "/health") == (503, f'{{"health":"false","reason":"{reason}"}}\n')

    run(scenario)


def test_a_diverged_server_shows_no_data_and_says_why() -> None:
    async def scenario(one: Served) -> None:
        watch = await one.watch(rpc.WatchCreateRequest(key=b"a"))
        assert (await watch.read()).created
        one.backend.diverged.set()
        for call in (watch.read(), one.call("KV/Range", rpc.RangeRequest(key=b"a", serializable=True))):
            code, text = await refusal(call)
            assert (code.name, text) == ("UNAVAILABLE", "raftproof: this server's data differs from the majority's")
        assert [(await one.http("GET", page))[0] for page in ("/health", "/readyz", "/livez")] == [503, 503, 200]
        assert "raftproof_server_is_diverged 1" in (await one.http("GET", "/metrics"))[1]
        assert "alarm:CORRUPT" in (await one.call("Maintenance/Status", rpc.StatusRequest())).errors[0]

    run(scenario)


def test_the_health_service_of_grpc_follows_a_divergence(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("raftserver.etcd.health_checks.STATUS_POLL_S", 0.01)
    serving, not_serving = b"\x08\x01", b"\x08\x02"

    async def scenario(one: Served) -> None:
        watch = one.channel.unary_stream("/grpc.health.v1.Health/Watch")(b"")
        assert await watch.read() == serving
        one.backend.diverged.set()
        assert await watch.read() == await one.channel.unary_unary("/grpc.health.v1.Health/Check")(b"") == not_serving
        one.backend.diverged.clear()
        assert await watch.read() == serving
        watch.cancel()

    run(scenario)


def test_a_disputed_server_stays_in_service_but_says_so_and_refuses_backups() -> None:
    async def scenario(one: Served) -> None:
        one.backend.is_disputed = True
        await one.put(b"a")
        for page in ("/health", "/readyz?verbose"):
            status, text = await one.http("GET", page)
            assert (status, "ALARM CORRUPT (undecided)" in text) == (200, True)
        assert "raftproof_server_is_disputed 1" in (await one.http("GET", "/metrics"))[1]
        assert "alarm:CORRUPT" in (await one.call("Maintenance/Status", rpc.StatusRequest())).errors[0]
        [alarm] = (await one.call("Maintenance/Alarm", rpc.AlarmRequest())).alarms
        disarm = rpc.AlarmRequest(action="DEACTIVATE", memberID=alarm.memberID, alarm=alarm.alarm)
        assert "cannot be disarmed" in (await refusal(one.call("Maintenance/Alarm", disarm)))[1]
        backup = one.method("Maintenance/Snapshot", one.channel.unary_stream)(rpc.SnapshotRequest())
        assert "this backup could be wrong" in (await refusal(backup.read()))[1]

    run(scenario)


def test_an_alarm_of_no_type_is_ignored_as_in_etcd() -> None:
    async def scenario(one: Served) -> None:
        assert not (await one.call("Maintenance/Alarm", rpc.AlarmRequest(action="ACTIVATE", memberID=7))).alarms
        assert not (await one.call("Maintenance/Alarm", rpc.AlarmRequest())).alarms
        corrupt = rpc.AlarmRequest(action="ACTIVATE", memberID=7, alarm="CORRUPT")
        assert "not supported" in (await refusal(one.call("Maintenance/Alarm", corrupt)))[1]

    run(scenario)


def test_prometheus_can_parse_the_metrics() -> None:
    async def scenario(one: Served) -> None:
        await one.put(b"a")
        await one.http("POST", "/v3/kv/put", '{"key":"YQ=="}')
        await refusal(one.put(b""))
        status, text = await one.http("GET", "/metrics")
        assert status == 200
        found = {}
        for family in text_string_to_metric_families(text):
            for sample in family.samples:
                found[sample.name, *sorted(sample.labels.items())] = sample.value
        plain = {name[0]: value for name, value in found.items() if len(name) == 1}
        assert plain["etcd_server_has_leader"] == plain["etcd_server_is_leader"] == 1
        assert plain["etcd_server_proposals_applied_total"] == plain["etcd_server_proposals_committed_total"] == 2
        assert plain["etcd_server_leader_changes_seen_total"] == 1
        assert plain["etcd_server_proposals_failed_total"] == plain["etcd_server_proposals_pending"] == 0
        assert plain["etcd_mvcc_db_total_size_in_bytes"] == one.backend.store.size
        assert plain["etcd_debugging_mvcc_current_revision"] == 3
        assert plain["process_resident_memory_bytes"] > 1_000_000
        fsync = "etcd_disk_wal_fsync_duration_seconds"
        assert plain[f"{fsync}_sum"] == 1.625
        assert plain[f"{fsync}_count"] == 3
        buckets = [found[f"{fsync}_bucket", ("le", bound)] for bound in ("0.25", "0.5", "+Inf")]
        assert buckets == [1, 2, 3]
        for code, count in (("OK", 2), ("InvalidArgument", 1)):
            labels = [("grpc_code", code), ("grpc_method", "Put"), ("grpc_service", "etcdserverpb.KV"),
                      ("grpc_type", "unary")]  # fmt: skip
            assert found["grpc_server_handled_total", *labels] == count

    run(scenario)


def test_streams_are_counted_when_they_end() -> None:
    async def scenario(one: Served) -> None:
        method = next(method for method in one.server.methods if method.name == "Watch")
        call = await one.watch(rpc.WatchCreateRequest(key=b"a"))
        await call.read()
        call.cancel()
        async with asyncio.timeout(5):
            while 'grpc_code="Canceled",grpc_method="Watch"' not in (await one.http("GET", "/metrics"))[1]:
                await asyncio.sleep(0.01)
        assert method.service == "etcdserverpb.Watch"

    run(scenario)


def test_a_stream_that_fails_says_so_in_its_last_line() -> None:
    async def scenario(one: Served) -> None:
        one.backend.leader = 0
        status, body = await one.http("POST", "/v3/lease/keepalive", '{"ID":5}')
        assert (status, json.loads(body)) == (
            200,
            {"error": {"grpc_code": 14, "http_code": 503, "message": "etcdserver: no leader",
                       "http_status": "Service Unavailable"}},
        )  # fmt: skip

    run(scenario)


def test_a_stream_through_the_gateway_can_need_a_leader() -> None:
    """As over gRPC, by a header."""

    async def scenario(one: Served) -> None:
        one.backend.leader = 0
        head = b"POST /v3/watch HTTP/1.1\r\nHost: [::1]\r\nContent-Length: 2\r\nGrpc-Metadata-hasleader: true\r\n\r\n{}"
        answer = await talk(one.port, head, enough=lambda received: received.endswith(b"0\r\n\r\n"))
        assert b'"message":"etcdserver: no leader"' in answer

    run(scenario)


NOT_SUPPORTED = [
    ("auth/enable", "authentication by users and roles"),
    ("auth/user/add", "authentication by users and roles"),
]


@pytest.mark.parametrize(("path", "what"), NOT_SUPPORTED)
def test_unsupported_calls_return_unimplemented(path: str, what: str) -> None:
    async def scenario(one: Served) -> None:
        status, body = await one.http("POST", f"/v3/{path}", "{}")
        text = f"raftproof: not supported: {what}"
        assert (status, json.loads(body)) == (501, {"error": text, "message": text, "code": 12})

    run(scenario)


def test_sizes_through_the_gateway() -> None:
    async def scenario(one: Served) -> None:
        for size, status, code in ((1_500_000, 200, None), (1_600_000, 400, 3), (2_100_000, 429, 8)):
            body = to_json(rpc.PutRequest(key=b"a", value=bytes(size)))
            answer = await one.http("POST", "/v3/kv/put", body)
            assert (answer[0], json.loads(answer[1]).get("code")) == (status, code)

    run(scenario)


def test_status_and_members_through_the_gateway() -> None:
    async def scenario(one: Served) -> None:
        _, body = await one.http("POST", "/v3/maintenance/status", "{}")
        status = json.loads(body)
        assert set(status) >= {"header", "version", "leader", "raftTerm"}
        assert (status["version"], status["leader"], status["raftTerm"]) == ("3.5.36", "2827", "2")
        _, body = await one.http("POST", "/v3/cluster/member/list", "{}")
        assert json.loads(body)["members"] == [
            {"ID": "2827", "name": "alone", "peerURLs": ["http://127.0.0.1:2380"],
             "clientURLs": ["http://127.0.0.1:2379"]}
        ]  # fmt: skip

    run(scenario)


int64 = st.integers(-(2**63), 2**63 - 1)
range_requests = st.builds(
    rpc.RangeRequest,
    key=st.binary(),
    range_end=st.binary(),
    limit=int64,
    sort_order=st.sampled_from([0, 1, 2, 9]),
    keys_only=st.booleans(),
)
messages = st.one_of(
    range_requests,
    st.builds(rpc.AlarmRequest, memberID=st.integers(0, 2**64 - 1), alarm=st.sampled_from([0, 1, 2])),
    st.builds(rpc.Member, name=st.text(), peerURLs=st.lists(st.text(), max_size=3), isLearner=st.booleans()),
    st.builds(rpc.HashKVResponse, hash=st.integers(0, 2**32 - 1), header=st.builds(rpc.ResponseHeader, revision=int64)),
    st.builds(
        rpc.TxnRequest,
        compare=st.lists(st.builds(rpc.Compare, key=st.binary(), value=st.binary(), target=st.just(3)), max_size=2),
        success=st.lists(st.builds(rpc.RequestOp, request_range=range_requests) | st.just(rpc.RequestOp()), max_size=3),
    ),
)


@pytest.mark.filterwarnings("ignore:invalid character:FutureWarning")  # protobuf's reader, on Python 3.15
@given(message=messages, again=messages)
def test_messages_are_the_same_when_written_as_json_and_read(message: rpc.Member, again: rpc.Member) -> None:
    """Read as protobuf's own reader would, under both spellings of names, and one after the other."""
    kind = type(message)
    assert from_json(kind, to_json(message)) == message
    assert from_json(kind, json_format.MessageToJson(message)) == message
    assert json_format.Parse(to_json(message), kind()) == message
    both = f" {to_json(message)}\n{to_json(message)}"
    assert list(all_from_json(kind, both)) == [message, message]


BESIDE_OURS = """
from google.protobuf import descriptor_pb2, descriptor_pool
from google.protobuf.message_factory import GetMessageClass
from raftserver.etcd.proto import mvcc_pb2, rpc_pb2

file = descriptor_pb2.FileDescriptorProto(name="rpc.proto", package="etcdserverpb", syntax="proto3")
other = file.message_type.add(name="PutRequest")
other.field.add(name="quite_another", number=1, type=5, label=1)
pool = descriptor_pool.Default()
pool.Add(file)
theirs = GetMessageClass(pool.FindMessageTypeByName("etcdserverpb.PutRequest"))
assert theirs(quite_another=7).SerializeToString() == b"\\x08\\x07"
assert rpc_pb2.PutRequest(key=b"7").SerializeToString() == b"\\x0a\\x017"
try:
    pool.FindMessageTypeByName("mvccpb.KeyValue")
except KeyError:
    print(mvcc_pb2.KeyValue.DESCRIPTOR.full_name)
"""


def test_another_package_of_the_same_name_can_live_beside_ours() -> None:
    """Client libraries define etcdserverpb in the pool of the process, each in its own way; here in another process."""
    done = subprocess.run([sys.executable, "-c", BESIDE_OURS], capture_output=True, text=True, check=False)
    assert (done.stdout, done.stderr) == ("mvccpb.KeyValue\n", "")


DIGITS = "9" * 5000  # Python's `int` rejects this many digits
TOO_DEEP = "invalid JSON: lists or objects are nested too deeply"
NOT_A_LIMIT = f"invalid JSON in field limit: expected an integer from {-(2**63)} to {2**63 - 1}"
NOT_A_KEY = "invalid JSON in field key: expected a string in base64, with padding"
NOT_AN_ORDER = "invalid JSON in field sort_order: expected one of NONE, ASCEND, DESCEND"
MALFORMED = [
    ('{"key" "YQ=="}', "invalid JSON at line 1, column 8: expecting ':' delimiter"),
    ('{\n"key":"YQ', "invalid JSON at line 2, column 7: unterminated string"),
    ('{"limit":NaN}', "invalid JSON: NaN is not a number"),
    ("[]", "invalid JSON for RangeRequest: expected an object"),
    ('{"key":"YQ"}', NOT_A_KEY),
    ('{"keys_only":1}', "invalid JSON in field keys_only: expected true or false"),
    ('{"sort_order":"UP"}', NOT_AN_ORDER),
    ('{"limit":"null"}', NOT_A_LIMIT),
    (f'{{"limit":{DIGITS}}}', NOT_A_LIMIT),
    (f'{{"limit":-{DIGITS}}}', NOT_A_LIMIT),
    (f'{{"limit":"{DIGITS}"}}', NOT_A_LIMIT),
    (f'{{"key":[{DIGITS}]}}', "invalid JSON in field key: expected an integer from 0 to 255"),
    (f'{{"key":{DIGITS}}}', NOT_A_KEY),
    (f'{{"unknown":{DIGITS}}}', "etcdserver: key is not provided"),
    (f'{{"sort_order":{DIGITS}}}', NOT_AN_ORDER),
    ('{"limit":"' + "[" * 100_000 + '"}', NOT_A_LIMIT),
    ('{"unknown":' + "[" * 100_000 + "}", TOO_DEEP),
]


@pytest.mark.parametrize(("body", "text"), MALFORMED, ids=lambda value: value[:30])
def test_invalid_json_is_refused_with_the_reason(body: str, text: str) -> None:
    async def scenario(one: Served) -> None:
        status, answer = await one.http("POST", "/v3/kv/range", body)
        assert (status, json.loads(answer)) == (400, {"error": text, "message": text, "code": 3})

    run(scenario)


def test_the_greatest_numbers_are_read() -> None:
    assert from_json(rpc.RangeRequest, f'{{"limit":{-(2**63)}}}').limit == -(2**63)
    assert from_json(rpc.StatusResponse, f'{{"leader":{2**64 - 1}}}').leader == 2**64 - 1


def test_every_service_of_the_proto_file_is_there() -> None:
    async def scenario(one: Served) -> None:
        described = {
            f"{service.full_name}/{method.name}"
            for module in (rpc, lock_pb2, election_pb2)
            for service in module.DESCRIPTOR.services_by_name.values()
            for method in service.methods
        }
        assert described == {f"{method.service}/{method.name}" for method in one.server.methods}

    run(scenario)


ETCD = ROOT / "server/raftserver/etcd"


def test_importing_the_api_needs_no_client_library() -> None:
    """The server's own dependencies are enough."""
    for module in pkgutil.walk_packages([str(ETCD)], "raftserver.etcd."):
        import_module(module.name)
    source = "".join(path.read_text() for path in ETCD.rglob("*.py"))
    assert "import grpc\n" not in source
    assert "prometheus_client" in sys.modules
