"""A replicated job queue. Start it three times, as a, b and c. Each reads lines: `put JOB`, `take` or `show`."""

import asyncio
import json
import sys

from raftserver.node import Node, RequestFailedError

PEERS = {"a": "http://127.0.0.1:7101", "b": "http://127.0.0.1:7102", "c": "http://127.0.0.1:7103"}


class JobQueue:
    def __init__(self) -> None:
        self.jobs: list[str] = []

    def apply(self, job: str | None) -> str | None:
        """Put a job; or, for None, take the oldest one."""
        if job is None:
            return self.jobs.pop(0) if self.jobs else None
        self.jobs.append(job)
        return job

    def snapshot(self) -> bytes:
        return json.dumps(self.jobs).encode()

    def restore(self, snapshot: bytes) -> None:
        self.jobs = json.loads(snapshot)


async def main(name: str) -> None:
    async with await Node.start(JobQueue, name, PEERS, data_dir=f"{name}.data") as node:
        while line := await asyncio.to_thread(sys.stdin.readline):
            try:
                match line.strip().split(maxsplit=1):
                    case ["put", job]:
                        print("queued", await node.propose(job), flush=True)
                    case ["take"]:
                        print("took", await node.propose(None), flush=True)
                    case _:
                        jobs = (await node.read()).jobs
                        print("leader" if node.leadership.is_leader else "follower", jobs, flush=True)
            except RequestFailedError as error:
                print("failed:", error, flush=True)


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1]))
