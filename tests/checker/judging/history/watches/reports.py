"""Write reports in the format of etcd's robustness tests, and compute the events of a correct store."""

import json
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any

Json = dict[str, Any]

Write = dict[str, str | None]
"""The new value of each key in a transaction; None deletes the key."""

TIMED_OUT = {"Error": "context deadline exceeded"}


def transaction(write: Write, lease: int = 0) -> Json:
    inner = [
        {"Type": "put-operation", "Put": {"Key": key, "Value": {"Value": value}, "LeaseID": lease}}
        if value
        else {"Type": "delete-operation", "Delete": {"Key": key}}
        for key, value in write.items()
    ]
    return {"Type": "txn", "Txn": {"OperationsOnSuccess": inner}}


class ReferenceStore:
    """A store that keeps the events of each revision."""

    def __init__(self) -> None:
        self.revision = 1
        self.records: dict[str, Json] = {}
        self.events: dict[int, list[Json]] = {}

    def apply(self, write: Write) -> Json:
        """Execute a transaction, and return its response."""
        events, results = [], []
        for key, value in write.items():
            old = self.records.pop(key, None)
            results.append({"Deleted": int(bool(old and not value))})
            event = {"Key": key, "Revision": self.revision + 1, "IsCreate": not old, "PrevValue": old}
            if value:
                version = old["Version"] + 1 if old else 1
                self.records[key] = {"Value": {"Value": value}, "ModRevision": self.revision + 1, "Version": version}
                events.append(event | {"Type": "put-operation", "Value": {"Value": value}})
            elif old:
                events.append(event | {"Type": "delete-operation"})
        if events:
            self.revision += 1
            self.events[self.revision] = events
        return {"Txn": {"Results": results}, "Revision": self.revision}

    def batch(self, *revisions: int, prefix: str = "") -> Json:
        events = (event for revision in revisions for event in self.events.get(revision, ()))
        return {"Events": [event for event in events if event["Key"].startswith(prefix)]}


def progress(revision: int) -> Json:
    return {"IsProgressNotify": True, "Revision": revision}


def watch(start: int, *responses: Json, prefix: str = "", **options: Any) -> Json:
    request = {"Key": prefix, "Revision": start, "WithPrefix": True, "WithPrevKV": True} | options
    return {"Request": request, "Responses": list(responses)}


def in_sequence(operations: Iterable[tuple[Json, Json]]) -> list[Json]:
    """Give requests and their responses the times 10-15, 20-25, and so on."""
    return [
        {"Input": request, "Output": output, "Call": 10 * number, "Return": 10 * number + 5}
        for number, (request, output) in enumerate(operations, 1)
    ]


def write_report(folder: Path, clients: Sequence[Sequence[Json]], watches: Sequence[Json]) -> Path:
    """Write the operations of each client. The first client owns all watches."""
    files = {f"client-{number}/operations.json": operations for number, operations in enumerate(clients, 1)}
    for name, objects in (files | {"client-1/watch.json": watches}).items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text("\n".join(map(json.dumps, objects)))
    return folder
