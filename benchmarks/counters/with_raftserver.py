"""One node of a replicated counter, for benchmarks.library.

Arguments: "ids" or "plain", for commands with or without request ids; the node's number; a directory; and all ports.
"""

import asyncio
import sys
import time

from raftserver.node import Node


class Counter:
    """The state machine."""

    value = 0

    def apply(self, amount: int) -> int:
        self.value += amount
        return self.value

    def snapshot(self) -> bytes:
        return b"%d" % self.value

    def restore(self, snapshot: bytes) -> None:
        self.value = int(snapshot)


async def main(mode: str, number: str, directory: str, *ports: str) -> None:
    """For each line "clients seconds", the leader prints its commands a second; the others print 0."""
    peers = {str(at): f"http://127.0.0.1:{port}" for at, port in enumerate(ports)}

    async def client(end: float) -> int:
        done = 0
        while time.monotonic() < end and node.leadership.is_leader:
            await node.propose(1, request_id=await node.new_request_id() if mode == "ids" else None)
            done += 1
        return done

    async with await Node.start(Counter, number, peers, f"{directory}/{number}") as node:
        await node.read()
        print("ready", flush=True)
        while line := await asyncio.to_thread(sys.stdin.readline):
            clients, seconds = map(int, line.split())
            began = time.monotonic()
            done = await asyncio.gather(*(client(began + seconds) for _ in range(clients)))
            print(sum(done) / (time.monotonic() - began), flush=True)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
