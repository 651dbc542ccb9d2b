"""A lockstep adapter for raftos: see README.md."""

import asyncio
import json
import sys
from collections.abc import Callable
from importlib.metadata import version
from tempfile import TemporaryDirectory
from typing import Any

import raftos

Json = dict[str, Any]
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


def traced_state(server: raftos.State) -> Json:
    vote = server.storage.voted_for
    log = server.log
    state = {"term": server.storage.term, "vote": vote and vote.split(":")[0], "role": role_of(server)}
    if state["role"] == "leader":
        state["match"] = {address.split(":")[0]: index for address, index in sorted(log.match_index.items())}
    return state | {"commit": log.commit_index, "last": log.last_log_index}


def common_prefix_length(log: list[Json], other: list[Json]) -> int:
    length = 0
    while length < min(len(log), len(other)) and log[length] == other[length]:
        length += 1
    return length


class Cluster:
    """Servers whose host names are their names in the trace."""

    def __init__(self, names: list[str]) -> None:
        self._directory = TemporaryDirectory()
        self._loop = ManualLoop()
        self._nodes: dict[str, raftos.server.Node] = {}
        self._logs: dict[str, list[Json]] = {name: [] for name in names}
        self._sent: list[tuple[Json, bytes]] = []
        self._tasks: set[asyncio.Task] = set()  # keeps waiting tasks from the garbage collector
        raftos.configure({"log_path": self._directory.name})

    def close(self) -> None:
        for task in self._tasks:
            task.cancel()
        self._loop.run_until_idle()
        self._loop.close()
        self._directory.cleanup()

    def start(self, name: str) -> Json:
        addresses = [f"{host}:{PORT}" for host in self._logs]
        self._loop.run_until_complete(raftos.register(f"{name}:{PORT}", cluster=addresses))
        self._nodes[name] = raftos.server.Node.nodes.pop()
        return self._step(name, "start")

    def execute(self, request: Json) -> list[Json]:
        if request["do"] == "deliver":
            message, datagram = self._sent[request["message"]]
            protocol = self._nodes[message["to"]].transport.protocol
            self._loop.call_soon(protocol.datagram_received, datagram, (message["from"], PORT))
            return [self._step(message["to"], "receive") | {"message": message}]
        name = request["server"]
        server = self._nodes[name].state
        match request["do"], role_of(server):
            case "restart", _:
                return [self.start(name)]
            case "timeout", "follower":
                self._expire(server.state.election_timer)
            case "timeout", "candidate":
                self._expire(server.state.election_timer)  # this timeout only makes it a follower
                self._expire(server.state.election_timer)
            case "heartbeat", "leader":
                self._expire(server.state.heartbeat_timer)
            case "propose", "leader":
                self._loop.create_task(server.state.execute_command({"key": request["value"]}))
            case _:
                return []
        return [self._step(name, request["do"])]

    def _expire(self, timer: raftos.timer.Timer) -> None:
        self._loop.call_soon(timer._run)
        self._loop.run_until_idle()

    def _step(self, name: str, event: str) -> Json:
        self._loop.run_until_idle()
        self._tasks = asyncio.all_tasks(self._loop)
        node = self._nodes[name]
        step = {"server": name, "event": event, "state": traced_state(node.state), "sends": []}
        log = [traced_entry(entry) for entry in node.state.log.cache]
        if log != self._logs[name]:
            keep = common_prefix_length(log, self._logs[name])
            step["log"] = {"keep": keep, "entries": log[keep:]}
            self._logs[name] = log
        # The library iterates over a set of addresses, whose order differs between processes.
        for to, datagram in sorted(node.transport.outbox, key=lambda sent: sent[0]):
            data = json.loads(datagram)
            message = traced_fields(data) | {"from": name, "to": to, "term": data["term"], "id": len(self._sent)}
            self._sent.append((message, datagram))
            step["sends"].append(message)
        node.transport.outbox.clear()
        return step


def restore_old_asyncio() -> None:
    """Restore the two features of asyncio in Python 3.7 that the library needs."""
    asyncio.futures.InvalidStateError = asyncio.InvalidStateError
    asyncio.Queue = lambda loop: asyncio.queues.Queue()


def main() -> None:
    restore_old_asyncio()
    raftos.configure({"serializer": raftos.serializers.JSONSerializer, "cryptor": raftos.cryptors.DummyCryptor})
    cluster = Cluster([])
    for request in map(json.loads, sys.stdin):
        if "spares" in request:
            response = {"unsupported": "the library has no membership changes"}
        elif request["do"] == "begin":
            cluster.close()
            cluster = Cluster(request["servers"])
            response = {
                "peer": f"raftos {version('raftos')}",
                "header": {"format": "raftproof/trace/1", "servers": request["servers"], "network": "duplicating"},
                "steps": [cluster.start(name) for name in request["servers"]],
            }
        else:
            response = {"steps": cluster.execute(request)}
        print(json.dumps(response), flush=True)
    cluster.close()


if __name__ == "__main__":
    main()
