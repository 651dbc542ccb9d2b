"""`make kubernetes`: run kube-apiserver on etcd and on raftproof, try the same on both, and print a table.

Each scenario starts with the objects and servers that the earlier ones have left. The times of ordinary requests
mostly measure the API server. The first run builds kube-apiserver and etcd unless they are in your PATH, which takes
up to half an hour.
"""

import os
import shutil
import signal
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from itertools import count, islice, takewhile
from pathlib import Path
from statistics import median
from typing import Any

import pytest

from tests.server.system.differential import systems
from tests.server.system.differential.systems import post
from tests.server.system.kubernetes.control_plane import ApiError, ControlPlane
from tests.support.toolchains import go_program

MAPS, SECRETS, EVENTS = (f"/api/v1/namespaces/default/{kind}" for kind in ("configmaps", "secrets", "events"))
NAMES = [f"object-{number:04}" for number in range(1000)]

MAX_LIST_RATIO = 1.3
"""The time of lists on raftproof, divided by that on etcd."""


def named(name: str, **fields: Any) -> dict[str, Any]:
    return {"metadata": {"name": name}, **fields}


def names(listed: Any) -> list[str]:
    return [item["metadata"]["name"] for item in listed["items"]]


def status(plane: ControlPlane, *request: Any) -> int | None:
    try:
        return plane.open(*request).status
    except ApiError as error:
        return error.errno


def from_now(plane: ControlPlane, path: str) -> str:
    return "resourceVersion={resourceVersion}".format_map(plane.call("GET", path)["metadata"])


def change(plane: ControlPlane) -> None:
    """create, replace, patch, apply, delete; conflicts; watch"""
    events = plane.watch(MAPS, from_now(plane, MAPS))
    path = f"{MAPS}/a"
    created = plane.call("POST", MAPS, named("a"))
    assert status(plane, "POST", MAPS, named("a")) == 409
    plane.call("PUT", path, created | {"data": {"x": "1"}})
    assert status(plane, "PUT", path, created | {"data": {"x": "stale"}}) == 409
    plane.call("PATCH", path, {"data": {"y": "2"}}, "merge-patch+json")
    applied = named("a", apiVersion="v1", kind="ConfigMap", data={"z": "3"})
    plane.call("PATCH", f"{path}?fieldManager=test", applied, "apply-patch+yaml")
    assert plane.call("GET", path)["data"] == {"x": "1", "y": "2", "z": "3"}
    plane.call("DELETE", path)
    assert status(plane, "GET", path) == 404
    assert [kind for kind, _ in islice(events, 5)] == ["ADDED", *["MODIFIED"] * 3, "DELETED"]


def define_resource(plane: ControlPlane) -> None:
    """define and use a custom resource"""
    version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object"}}}
    spec = {"group": "a.example", "scope": "Cluster", "names": {"plural": "rafts", "kind": "Raft"}}
    definition = named("rafts.a.example", spec=spec | {"versions": [version]})
    path = "/apis/a.example/v1/rafts"
    plane.call("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition)
    plane.wait_for(path)
    plane.call("POST", path, named("a", apiVersion="a.example/v1", kind="Raft"))
    assert names(plane.call("GET", path)) == ["a"]


def expire(plane: ControlPlane) -> None:
    """an event expires with its lease"""
    events = plane.watch(EVENTS, f"{from_now(plane, EVENTS)}&fieldSelector=metadata.name=a")
    plane.call("POST", EVENTS, named("a", involvedObject={"namespace": "default"}))
    assert [kind for kind, _ in islice(events, 2)] == ["ADDED", "DELETED"]


def create_many(plane: ControlPlane) -> None:
    """create 1,000 objects from 16 clients"""
    with ThreadPoolExecutor(16) as pool:
        list(pool.map(lambda name: plane.call("POST", MAPS, named(name, data={"x": "x" * 500})), NAMES))


def list_many(plane: ControlPlane) -> None:
    """100 lists of 1,000 objects (median of 5)"""
    for _ in range(100):
        assert plane.open("GET", MAPS).read().count(b'"object-') == len(NAMES)


def list_pages(plane: ControlPlane) -> None:
    """a list in pages stays at its revision"""
    first = plane.call("GET", f"{MAPS}?limit=600")
    plane.call("POST", MAPS, named("written-later"))
    assert names(first) + names(plane.call("GET", f"{MAPS}?continue={first['metadata']['continue']}")) == NAMES
    plane.call("DELETE", f"{MAPS}/written-later")


def stream_list(plane: ControlPlane) -> None:
    """streaming list (sendInitialEvents)"""
    plane.call("POST", SECRETS, named("other"))  # now only a progress notification shows that the cache is current
    events = plane.watch(MAPS, "sendInitialEvents=true&allowWatchBookmarks=true&resourceVersionMatch=NotOlderThan")
    assert sorted(metadata["name"] for _, metadata in islice(events, len(NAMES))) == NAMES
    assert next(events)[1]["annotations"] == {"k8s.io/initial-events-end": "true"}


def restore_twice(plane: ControlPlane) -> None:
    """restore one backup twice, while the API server runs"""

    def create(name: str) -> int:
        """Create an object, and wait until it is the only new one in the API server's cache; return its revision."""

        def attempt() -> None:
            status(plane, "POST", MAPS, named(name))  # the API server may still be reconnecting
            cached = set(names(plane.call("GET", f"{MAPS}?resourceVersion=0"))) - set(NAMES)
            if cached != {name}:
                raise OSError(f"the cache has {cached}")

        systems.eventually(attempt, [plane.api_server], plane.directory)
        return int(plane.call("GET", f"{MAPS}/{name}")["metadata"]["resourceVersion"])

    backup = plane.directory / "backup.db"
    plane.save(backup)
    seen = create("lost")
    for number in (1, 2):
        plane.restore(backup, etcd_bump=number * 10**9)
        revision = create(f"after-restore-{number}")
        assert seen < revision < 2**53
        seen = revision
    change(plane)


def kill_leader(plane: ControlPlane) -> None:
    """kill -9 the leader during 200 writes: all listed and watched"""
    leader_id = int(post(plane.members[0].client, "/v3/maintenance/status", {})["leader"])
    [leader] = [member for member in plane.members if member.id == leader_id]
    plane.members.remove(leader)
    events = plane.watch(SECRETS, from_now(plane, SECRETS))
    numbers = count()

    def write(position: int) -> str:
        if position == 50:
            os.kill(leader.pid, signal.SIGKILL)
        for number in takewhile(lambda number: number < 1000, numbers):
            with suppress(ApiError):
                return plane.call("POST", SECRETS, named(f"write-{number}"))["metadata"]["name"]
        raise AssertionError("writes keep failing")

    with ThreadPoolExecutor(5) as pool:
        watched = pool.submit(list, takewhile("last".__ne__, (metadata["name"] for _, metadata in events)))
        acknowledged = set(pool.map(write, range(200)))
        plane.call("POST", SECRETS, named("last"))
    listed = [name for name in names(plane.call("GET", SECRETS)) if name.startswith("write-")]
    assert acknowledged <= set(listed), "an acknowledged write is lost"
    assert sorted(watched.result()) == listed, "the watch and the list differ"


def replace_server(plane: ControlPlane) -> None:
    """replace the killed server"""

    def ask(action: str, **request: Any) -> None:
        # etcd refuses changes until the members have been connected for five seconds.
        systems.eventually(lambda: post(survivor, f"/v3/cluster/member/{action}", request), [], plane.directory)

    survivor, [place] = plane.members[0].client, systems.names_and_places(1)
    known = {int(member["ID"]) for member in post(survivor, "/v3/cluster/member/list", {})["members"]}
    [killed] = known - {member.id for member in plane.members}
    ask("remove", ID=str(killed))
    ask("add", peerURLs=[f"http://{place[2]}"])
    peers = {member.name: member.peer for member in plane.members} | {place[0]: place[2]}
    server = systems.server_at(place, systems.program_of(plane.system), peers, plane.directory)
    process = plane.start(server.name, [*server.command, "--initial-cluster-state=existing"])
    systems.eventually(lambda: systems.require_ready(server), [process], plane.directory)
    plane.members.append(systems.Member(0, *place, process.pid))


def use_new_server(plane: ControlPlane) -> None:
    """kill another server; restart the API server on the new one"""
    before = [plane.call("GET", path)["items"] for path in (MAPS, SECRETS)]
    os.kill(plane.members[0].pid, signal.SIGKILL)
    plane.api_server.kill()
    plane.api_server.wait()
    del plane.members[:-1]
    plane.start_api_server()
    assert [plane.call("GET", path)["items"] for path in (MAPS, SECRETS)] == before
    change(plane)


SCENARIOS = (change, define_resource, expire, create_many, list_many, list_pages, stream_list)
FAULTS = (restore_twice, kill_leader, replace_server, use_new_server)


def seconds(scenario: Callable[[ControlPlane], None], plane: ControlPlane) -> float:
    began = time.monotonic()
    try:
        scenario(plane)
    except (AssertionError, OSError, RuntimeError) as error:
        error.add_note(f"FAILED on {plane.system}: {scenario.__doc__}. The logs are in {plane.directory}")
        raise
    return time.monotonic() - began


def main() -> int:
    print("Building kube-apiserver and etcd 3.5 unless they are in PATH. That can take half an hour.", flush=True)
    program = shutil.which("kube-apiserver") or go_program(
        Path(__file__).parent / "go", "kube-apiserver", "k8s.io/kubernetes/cmd/kube-apiserver"
    )
    directory = Path(tempfile.mkdtemp(prefix="kubernetes-"))
    ratios = {}
    with ExitStack() as stack:
        planes = [ControlPlane(program, system, directory / system, stack) for system in systems.SYSTEMS]
        print(f"\n{'':62}{'etcd':>13}{'raftproof':>13}{'ratio':>7}")
        for scenario in SCENARIOS + FAULTS:
            iterations = [
                [seconds(scenario, plane) for plane in planes] for _ in range(5 if scenario is list_many else 1)
            ]
            etcd, ours = map(median, zip(*iterations, strict=True))
            ratios[scenario] = ours / etcd
            print(f"{scenario.__doc__:62}  ok {etcd:6.2f} s  ok {ours:6.2f} s{ours / etcd:7.2f}", flush=True)
    shutil.rmtree(directory)
    print(f"\nAll passed. Lists took {ratios[list_many]:.2f} times etcd's time; the goal is {MAX_LIST_RATIO} or less.")
    return 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except pytest.skip.Exception as reason:
        print(reason, file=sys.stderr)
        sys.exit(2)
