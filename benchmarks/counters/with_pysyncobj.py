"""Like with_raftserver.py, with PySyncObj and its journal. The first argument is "batched", its default, or "eager"."""

import sys
import time
from threading import Semaphore
from typing import Any

from pysyncobj import SyncObj, SyncObjConf, replicated


class Counter(SyncObj):
    """The state machine, and the node."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.value = 0

    @replicated
    def add(self, amount: int) -> int:
        self.value += amount
        return self.value


def commands_per_s(counter: Counter, clients: int, seconds: int) -> float:
    free = Semaphore(clients)
    errors: list[int] = []

    def on_done(_: object, error: int) -> None:
        errors.append(error)
        free.release()

    began = time.monotonic()
    while time.monotonic() < began + seconds and counter._isLeader():
        free.acquire()
        counter.add(1, callback=on_done)
    for _ in range(clients):
        free.acquire()
    return errors.count(0) / (time.monotonic() - began)


def main(mode: str, number: str, directory: str, *ports: str) -> None:
    addresses = [f"127.0.0.1:{port}" for port in ports]
    own = addresses.pop(int(number))
    counter = Counter(
        own, addresses, SyncObjConf(journalFile=f"{directory}/{number}", appendEntriesUseBatch=mode != "eager")
    )
    while counter._getLeader() is None:
        time.sleep(0.1)
    print("ready", flush=True)
    for line in sys.stdin:
        print(commands_per_s(counter, *map(int, line.split())), flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
