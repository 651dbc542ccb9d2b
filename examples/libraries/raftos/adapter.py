"""An adapter for raftos: see docs/findings/smaller-libraries.md."""

import asyncio
import json
from collections.abc import Callable, Mapping
from importlib.metadata import version
from tempfile import TemporaryDirectory
from typing import Any, ClassVar

import raftos

from raftproof.kit import Cluster, EventLoopServer, Host, Json, serve

Address = tuple[str, int]

PORT = 8000


def traced_entry(entry: Json) -> Json:
    return {"term": entry["term"], "data": entry["command"]["key"]}


def traced_fields(data: Json) -> Json:
    match data["type"]:
        case "request_vote":
            return {"type": "RequestVote", "last_index": data["last_log_index"], "last_term": data["last_log_term"]}
        case "request_vote_response":
            return {"type": "RequestVoteResponse", "granted": data.get("vote_granted", False)}
        case "append_entries":
            return {
                "type": "AppendEntries",
                "prev_index": data["prev_log_index"],
                "prev_term": data["prev_log_term"],
                "entries": [traced_entry(entry) for entry in data["entries"]],
                "commit": data["commit_index"],
            }
    return {"type": "AppendEntriesResponse", "success": data["success"], "index": data.get("last_log_index", 0)}


class RaftosServer(EventLoopServer):
    """A server with its own files. It is also its UDP socket, and its host name is its name in the trace."""

    header: ClassVar[Mapping[str, str]] = {"network": "duplicating"}

    def __init__(self, host: Host) -> None:
        super().__init__(host)
        self._directory = TemporaryDirectory(prefix="raftos-")

    async def start(self) -> None:
        self.loop.create_datagram_endpoint = self._open_socket
        raftos.configure({"log_path": self._directory.name})
        addresses = [f"{name}:{PORT}" for name in self.host.first_members]
        await raftos.register(f"{self.host.name}:{PORT}", cluster=addresses)
        node = raftos.server.Node.nodes.pop()
        node.cluster = sorted(node.cluster)  # the order of a set differs between processes
        self._raft = node.state
        self._raft.loop = self.loop  # the library keeps the loop in the class, which all servers share

    async def _open_socket(self, factory: Callable[[], Any], local_addr: Address) -> tuple[Any, Any]:
        self._protocol = factory()
        self._protocol.connection_made(self)
        return self, self._protocol

    def is_closing(self) -> bool:
        return False

    def sendto(self, datagram: bytes, address: Address) -> None:
        self.host.send(address[0], datagram)

    def receive(self, sender: str, message: bytes) -> None:
        self.loop.call_soon(self._protocol.datagram_received, message, (sender, PORT))

    def promises(self) -> list[str]:
        """Return the duties that the library meets, or neglects only through a known bug."""
        return [
            "campaign-for-a-reason", "ask-all-voters", "win-with-a-quorum", "keep-campaigning", "grant-a-free-vote",
            "adopt-a-newer-term", "answer-an-old-leader", "time-out", "wait-after-a-heartbeat", "send-heartbeats",
            "keep-leading", "acknowledge-all-entries", "announce-the-election", "back-off", "replicate-in-time",
            "commit-in-time", "send-entries-at-once", "append-writes", "pipeline-writes",
        ]  # fmt: skip

    async def propose(self, value: str) -> None:
        if self.state()["role"] == "leader":
            await self._raft.state.execute_command({"key": value})

    def state(self) -> Json:
        vote, log = self._raft.storage.voted_for, self._raft.log
        role = type(self._raft.state).__name__.lower()
        state = {"term": self._raft.storage.term, "vote": vote and vote.split(":")[0], "role": role}
        if role == "leader":
            state["match"] = {address.split(":")[0]: index for address, index in sorted(log.match_index.items())}
        return state | {"commit": log.commit_index, "last": log.last_log_index}

    def log(self) -> list[Json]:
        return [traced_entry(entry) for entry in self._raft.log.cache]

    def describe(self, message: bytes) -> Json:
        data = json.loads(message)
        return traced_fields(data) | {"term": data["term"]}


def restore_old_asyncio() -> None:
    """Restore the two features of asyncio in Python 3.7 that the library needs."""
    asyncio.futures.InvalidStateError = asyncio.InvalidStateError
    asyncio.Queue = lambda loop: asyncio.queues.Queue()


def main() -> None:
    restore_old_asyncio()
    raftos.configure({"serializer": raftos.serializers.JSONSerializer, "cryptor": raftos.cryptors.DummyCryptor})
    serve(Cluster(f"raftos {version('raftos')}", RaftosServer))


if __name__ == "__main__":
    main()
