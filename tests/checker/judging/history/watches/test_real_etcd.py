"""Watches of a real three-member etcd are accepted, while members crash and pause, and the store is compacted."""

import json
import shutil
import signal
import subprocess
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from http.client import HTTPException
from itertools import count
from pathlib import Path
from random import Random
from threading import Event
from typing import Any

import pytest

from raftproof import judge_history
from raftserver.etcd.store.errors import RequestError
from raftserver.etcd.store.requests import Compaction, DeleteRange, KeyEvent, LeaseGrant, Put, Txn
from raftserver.torture.processes.ports import free_ports
from tests.checker.judging.history.watches.reports import (
    TIMED_OUT,
    Json,
    Write,
    progress,
    transaction,
    watch,
    write_report,
)
from tests.server.etcd.store.real_etcd import Etcd, event_of, revision_of, text, wait_until_healthy
from tests.support import toolchains

pytestmark = pytest.mark.external


FAILURES = (OSError, HTTPException, RequestError, json.JSONDecodeError)
FAULT_S = 2


class WatchedCluster:
    """Three etcd processes, and the clients that record them."""

    def __init__(self, folder: Path, cleanup: ExitStack) -> None:
        self.folder, self.cleanup = folder, cleanup
        self.urls = [f"http://127.0.0.1:{port}" for port in free_ports(6)]
        self.clients = [Etcd(url) for url in self.urls[:3]]
        self.processes = [self.start(member) for member in range(3)]
        self.stopped = Event()
        self.watches: list[Json] = []
        self.revision = 1
        cleanup.callback(self.stopped.set)
        for client in self.clients:
            wait_until_healthy(client.url)

    def start(self, member: int) -> subprocess.Popen[bytes]:
        client, peer = self.urls[member::3]
        command = [
            shutil.which("etcd") or toolchains.etcd(), f"--name=s{member}", f"--data-dir={self.folder}/s{member}",
            f"--listen-client-urls={client}", f"--advertise-client-urls={client}",
            f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}",
            "--initial-cluster=" + ",".join(f"s{number}={url}" for number, url in enumerate(self.urls[3:])),
            "--experimental-watch-progress-notify-interval=200ms",
        ]  # fmt: skip
        process = self.cleanup.enter_context(subprocess.Popen(command, stderr=subprocess.DEVNULL))
        self.cleanup.callback(process.kill)
        return process

    def disturb(self) -> None:
        for member, process in enumerate(self.processes):
            for sent in (signal.SIGSTOP, signal.SIGCONT, signal.SIGKILL):
                time.sleep(FAULT_S)
                process.send_signal(sent)
            time.sleep(FAULT_S)
            self.start(member)
            wait_until_healthy(self.urls[member])
        time.sleep(2 * FAULT_S)

    def write(self, member: int) -> list[Json]:
        client, random = self.clients[member], Random(member)
        operations: list[Json] = []
        for number in count():
            if self.stopped.wait(0.03):
                break
            keys = random.sample(["a1", "a2", "b1", "b2", "c"], random.randint(1, 2))
            write: Write = {key: f"{member}-{number}" if random.random() < 0.7 else None for key in keys}
            lease = 1000 * number + member if number % 100 == 1 else 0
            if lease:
                write = {f"a-leased-{lease}": "1", f"b-leased-{lease}": "2"}
                with suppress(*FAILURES):
                    client.ask(LeaseGrant(id=lease, ttl=2))
            operations.append(record(transaction(write, lease), commit, client, write, lease))
            revision = operations[-1]["Output"].get("Revision", 0)
            self.revision = max(self.revision, revision)
            # Before 3.5.16, etcd loses a deletion at the compacted revision, so only revisions of puts are compacted.
            if revision and number % 25 == 0 and all(write.values()):
                operations.append(
                    record({"Type": "compact", "Compact": {"Revision": revision}}, compact, client, revision)
                )
        return operations

    def follow(self, member: int) -> None:
        """Watch all keys, and resume after each failure."""
        start = 1
        while not self.stopped.wait(0.1):
            start = self.receive(member, "", start, limit=10**6)

    def sample(self, member: int) -> None:
        """Start short watches of prefixes at the current revision, in the past, and in the future."""
        random = Random(member)
        while not self.stopped.wait(0.1):
            start = random.choice([0, max(1, self.revision + random.randint(-30, 5))])
            self.receive(member, random.choice("abc"), start, limit=10)

    def receive(self, member: int, prefix: str, start: int, limit: int) -> int:
        """Record up to `limit` responses of one watch. Return the revision at which to resume."""
        key, end = (prefix.encode(), bytes([ord(prefix) + 1])) if prefix else (b"\0", b"\0")
        create = {"key": text(key), "range_end": text(end), "start_revision": start}
        create |= {"prev_kv": True, "progress_notify": True}
        with suppress(*FAILURES), self.clients[member].open("/v3/watch", {"create_request": create}) as stream:
            self.watches.append(recorded := watch(start, prefix=prefix))
            for _, line in zip(range(limit), stream, strict=False):
                result = json.loads(line).get("result", {"canceled": True})
                if "compact_revision" in result:
                    recorded["Responses"].append({"Error": "compacted"})
                if result.get("canceled"):
                    return int(result.get("compact_revision", start))
                events = [reported_event(event_of(event)) for event in result.get("events", ())]
                if not result.get("created"):
                    response = {"Events": events} if events else progress(revision_of(result))
                    recorded["Responses"].append(response | {"Time": time.monotonic_ns()})
                    start = events[-1]["Revision"] + 1 if events else start
        return start


def record(request: Json, send: Callable[..., Json], *arguments: Any) -> Json:
    began, output = time.monotonic_ns(), TIMED_OUT
    with suppress(*FAILURES):
        output = send(*arguments)
    return {"Input": request, "Output": output, "Call": began, "Return": time.monotonic_ns()}


def commit(client: Etcd, write: Write, lease: int) -> Json:
    inner = (
        Put(key.encode(), value.encode(), lease=lease) if value else DeleteRange(key.encode())
        for key, value in write.items()
    )
    response: Any = client.ask(Txn(success=tuple(inner)))
    results = [{"Deleted": getattr(result, "deleted", 0)} for result in response.responses]
    return {"Txn": {"Results": results}, "Revision": response.revision}


def compact(client: Etcd, revision: int) -> Json:
    client.ask(Compaction(revision))
    return {"Revision": -1}


def reported_event(event: KeyEvent) -> Json:
    new, old = event.kv, event.prev_kv
    previous = old and {"Value": {"Value": old.value.decode()}, "ModRevision": old.mod_revision, "Version": old.version}
    return {
        "Type": "delete-operation" if event.is_deletion else "put-operation",
        "Key": new.key.decode(),
        "Value": {"Value": new.value.decode()},
        "Revision": new.mod_revision,
        "IsCreate": new.create_revision == new.mod_revision,
        "PrevValue": previous,
    }


def test_real_watches_are_accepted_until_a_response_is_dropped(tmp_path: Path) -> None:
    with ThreadPoolExecutor(9) as threads, ExitStack() as cleanup:
        cluster = WatchedCluster(tmp_path, cleanup)
        writers = threads.map(cluster.write, range(3))
        watchers = [threads.submit(run, member) for run in (cluster.follow, cluster.sample) for member in range(3)]
        cluster.disturb()
        cluster.stopped.set()
        clients = list(writers)
    for watcher in watchers:
        watcher.result()
    judgement = judge_history(write_report(tmp_path / "report", clients, cluster.watches))
    assert judgement.is_accepted, str(judgement)
    assert "may have expired" in str(judgement)
    streams = [recorded["Responses"] for recorded in cluster.watches]
    assert {"Error", "IsProgressNotify"} <= {name for stream in streams for response in stream for name in response}

    longest = max(streams, key=len)
    longest.remove([response for response in longest if "Events" in response][1])
    assert "the watch skipped" in str(judge_history(write_report(tmp_path / "broken", clients, cluster.watches)))
