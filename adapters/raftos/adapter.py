"""An adapter for raftos: see README.md."""

import asyncio
import json
from collections.abc import Callable, Mapping
from importlib.metadata import version
from tempfile import TemporaryDirectory
from typing import Any, ClassVar

import raftos

from raftproof.kit import Cluster, Host, Json, Server, serve

Address = tuple[str, int]

PORT = 8000


class ManualLoop(asyncio.SelectorEventLoop):
    """An event loop without timers and UDP sockets. As in any loop, exceptions of callbacks are only logged."""

    def call_later(self, delay: float, callback: Callable[[], None]) -> asyncio.Handle:
        return asyncio.Handle(callback, (), self)

    async def create_datagram_endpoint(self, factory: Callable[[], Any], local_addr: Address) -> tuple[Any, Any]:
        transport = MemoryTransport(factory())
        transport.protocol.connection_made(transport)
        return transport, transport.protocol

    def run_until_idle(self) -> None:
        while self._ready:
            self.stop()
            self.run_forever()


class MemoryTransport:
    """A UDP socket that keeps the sent datagrams."""

    def __init__(self, protocol: asyncio.DatagramProtocol) -> None:
        self.protocol = protocol
        self.outbox: list[tuple[str, bytes]] = []

    def is_closing(self) -> bool:
        return False

    def sendto(self, datagram: bytes, address: Address) -> None:
        self.outbox.append((address[0], datagram))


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


def role_of(server: raftos.State) -> str:
    return type(server.state).__name__.lower()


class RaftosServer(Server):
    """A server with its own event loop and files. Its host name is its name in the trace."""

    header: ClassVar[Mapping[str, str]] = {"network": "duplicating"}
    can = ()  # not "run": no hash can see the files, or where a task waits

    def __init__(self, host: Host) -> None:
        super().__init__(host)
        self._directory = TemporaryDirectory(prefix="raftos-")

    def start(self) -> None:
        self._loop = ManualLoop()
        raftos.configure({"log_path": self._directory.name})
        addresses = [f"{name}:{PORT}" for name in self.host.first_members]
        self._loop.run_until_complete(raftos.register(f"{self.host.name}:{PORT}", cluster=addresses))
        self._node = raftos.server.Node.nodes.pop()
        self._raft = self._node.state
        self._raft.loop = self._loop  # the library keeps the loop in the class, which all servers share
        self._finish_step()

    def crash(self) -> None:
        for task in self._tasks:
            task.cancel()
        self._loop.run_until_idle()
        self._loop.close()

    def timeout(self) -> None:
        if role_of(self._raft) == "candidate":
            self._expire(self._raft.state.election_timer)  # this timeout only makes it a follower
        if role_of(self._raft) == "follower":
            self._expire(self._raft.state.election_timer)

    def heartbeat(self) -> None:
        if role_of(self._raft) == "leader":
            self._expire(self._raft.state.heartbeat_timer)

    def propose(self, value: str) -> None:
        if role_of(self._raft) == "leader":
            self._loop.create_task(self._raft.state.execute_command({"key": value}))
            self._finish_step()

    def receive(self, sender: str, message: bytes) -> None:
        self._loop.call_soon(self._node.transport.protocol.datagram_received, message, (sender, PORT))
        self._finish_step()

    def state(self) -> Json:
        vote = self._raft.storage.voted_for
        log = self._raft.log
        state = {"term": self._raft.storage.term, "vote": vote and vote.split(":")[0], "role": role_of(self._raft)}
        if state["role"] == "leader":
            state["match"] = {address.split(":")[0]: index for address, index in sorted(log.match_index.items())}
        return state | {"commit": log.commit_index, "last": log.last_log_index}

    def log(self) -> list[Json]:
        return [traced_entry(entry) for entry in self._raft.log.cache]

    def describe(self, message: bytes) -> Json:
        data = json.loads(message)
        return traced_fields(data) | {"term": data["term"]}

    def _expire(self, timer: raftos.timer.Timer) -> None:
        self._loop.call_soon(timer._run)
        self._finish_step()

    def _finish_step(self) -> None:
        self._loop.run_until_idle()
        self._tasks = asyncio.all_tasks(self._loop)  # keeps waiting tasks from the garbage collector
        outbox = self._node.transport.outbox
        # The library iterates over a set of addresses, whose order differs between processes.
        for to, datagram in sorted(outbox, key=lambda sent: sent[0]):
            self.host.send(to, datagram)
        outbox.clear()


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
