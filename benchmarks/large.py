"""The cost of large work for other clients, against etcd: the longest read meanwhile, elections, and memory. Needs Go.

python -m benchmarks.large                  delete and compact 200,000 keys on one server
python -m benchmarks.large --keys 1700000 --value-bytes 1000 --servers 3 --only raftproof      the default quota
python -m benchmarks.large --unread 1000 --only raftproof        watches that are not read, and puts of 1 MB
"""

import argparse
import json
import socket
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import grpc
from benchmarks.cluster import resident
from tests.server.system.differential.systems import SYSTEMS, Member, cluster, post

from raftserver.etcd.proto import rpc_pb2 as rpc

PUTS_PER_TRANSACTION = 125

READ_INTERVAL_S = 0.005

AFTERMATH_S = 3
"""Reads go on for so long after the response, because a server may free memory later."""


def call(channel: grpc.Channel, method: str, request: object) -> None:
    channel.unary_unary(f"/etcdserverpb.KV/{method}")(request.SerializeToString())


def status(member: Member) -> dict:
    return post(member.client, "/v3/maintenance/status", {}, 60)


def longest_reads(member: Member, work: Callable[[], object]) -> list[float]:
    """Do some work; return the longest serializable and the longest linearizable read meanwhile, in seconds."""

    def longest(serializable: bool) -> float:
        seconds = 0.0
        while not working.done():
            began = time.monotonic()
            try:
                post(member.client, "/v3/kv/range", {"key": "YQ==", "serializable": serializable}, 60)
            except OSError as error:
                print(f"a read failed: {error}")
            seconds = max(seconds, time.monotonic() - began)
            time.sleep(READ_INTERVAL_S)
        return seconds

    def work_and_wait() -> None:
        try:
            work()
        except grpc.RpcError as error:
            print(f"the work failed: {error.details()}")
        time.sleep(AFTERMATH_S)

    with ThreadPoolExecutor() as threads:
        working = threads.submit(work_and_wait)
        found = list(threads.map(longest, (True, False)))
        working.result()
        return found


def delete_and_compact(member: Member, channel: grpc.Channel, keys: int, value_bytes: int) -> None:
    def fill() -> None:
        for first in range(0, keys, PUTS_PER_TRANSACTION):
            numbers = range(first, first + PUTS_PER_TRANSACTION)
            puts = [rpc.PutRequest(key=b"k%09d" % number, value=bytes(value_bytes)) for number in numbers]
            call(channel, "Txn", rpc.TxnRequest(success=[rpc.RequestOp(request_put=put) for put in puts]))

    def delete() -> None:
        call(channel, "DeleteRange", rpc.DeleteRangeRequest(key=b"k", range_end=b"k%09d" % 200_000))

    def compact() -> None:
        call(channel, "DeleteRange", rpc.DeleteRangeRequest(key=b"z"))  # so that the large deletion is compacted, too
        revision = int(status(member)["header"]["revision"])
        call(channel, "Compact", rpc.CompactionRequest(revision=revision, physical=True))

    call(channel, "Put", rpc.PutRequest(key=b"z"))
    for work in (fill, delete, compact):
        term = int(status(member)["raftTerm"])
        serializable, linearizable = longest_reads(member, work)
        after = status(member)
        print(
            f"  {work.__name__:8} longest read {serializable:.3f} s, linearizable {linearizable:.3f} s,"
            f" elections {int(after['raftTerm']) - term}, store {int(after.get('dbSize', 0)) >> 20:,} MiB,"
            f" memory {resident(member) >> 20:,} MiB",
            flush=True,
        )


def unread_watches(member: Member, channel: grpc.Channel, watches: int) -> None:
    """Print the greatest growth of a server's memory. Each watch has its own connection to the JSON gateway."""
    host, port = member.client.split(":")
    body = json.dumps({"create_request": {"key": "YQ=="}})
    with ExitStack() as stack:
        for _ in range(watches):
            connection = stack.enter_context(socket.create_connection((host, int(port))))
            connection.sendall(
                f"POST /v3/watch HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode()
            )
            connection.recv(1)
        before = greatest = resident(member)
        for second in range(60):
            if second < 10:
                call(channel, "Put", rpc.PutRequest(key=b"a", value=bytes(1_000_000)))
            time.sleep(1)
            greatest = max(greatest, resident(member))
    print(f"  {watches} unread watches and 10 puts of 1 MB: {greatest - before >> 20} MiB more")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--keys", type=int, default=200_000, help="keys to write; 200,000 of them are deleted")
    parser.add_argument("--value-bytes", type=int, default=100)
    parser.add_argument("--servers", type=int, default=1)
    parser.add_argument("--unread", type=int, metavar="WATCHES")
    parser.add_argument("--only", choices=SYSTEMS)
    options = parser.parse_args()
    for name in [options.only] if options.only else SYSTEMS:
        print(name, flush=True)
        with tempfile.TemporaryDirectory() as directory, cluster(name, options.servers, Path(directory)) as system:
            leader = system.members[0]
            with grpc.insecure_channel(leader.client) as channel:
                if options.unread:
                    unread_watches(leader, channel, options.unread)
                else:
                    delete_and_compact(leader, channel, options.keys, options.value_bytes)


if __name__ == "__main__":
    main()
