"""A simulated machine, on which `raftserver.etcd.server.process.started` runs as in a real process."""

import asyncio
import io
from collections.abc import Callable, Coroutine, Iterable
from typing import Any

from msgspec.structs import replace

from raftimpl.description import STANDARD, Description
from raftserver.etcd.server.config.options import ServerOptions, configuration_of, url_of
from raftserver.etcd.server.node_backend import NodeBackend
from raftserver.etcd.server.process import Build, StartedServer, started
from raftserver.etcd.server.revision_base import EARLIEST_S
from raftserver.etcd.store import errors
from raftserver.etcd.store.errors import RequestError
from raftserver.node.driver.trace_recorder import StepRecorder
from raftserver.torture.simulated.host import NAMES, TIMING, VirtualHost
from raftserver.torture.simulated.limits import LIMITS
from raftserver.torture.simulated.network import VirtualNetwork
from raftserver.torture.simulated.slow_failing_disk import DATA_DIR, ProcessSystem
from raftserver.torture.workload import RefusedError, UnknownOutcomeError

SLOW_MACHINE_TIMING = TIMING._replace(work_slice=0, work_pause=0.002)
"""A timing that makes the state machine pause after every step, as if each entry were large."""

SLOW_MACHINE_PROBABILITY = 0.25

SHUTDOWN_S = 0.01
"""Time for running calls to end when a server stops."""


class TraceFile(io.BytesIO):
    """A file that all processes of a machine continue."""

    def close(self) -> None:
        pass


class VirtualServer(VirtualHost):
    """A machine with an etcd server, and its options.

    `latest` is the server of the last process that has started completely. `on_start` is called in each such process.
    `epoch_s` is the time of day that the machine's clock shows when the simulation begins.
    """

    call_errors = (*VirtualHost.call_errors, RequestError)

    def __init__(
        self, options: ServerOptions, build: Build, network: VirtualNetwork, seed: str, design: Description = STANDARD
    ) -> None:
        super().__init__(options.name, url_of("listen-peer-urls", options.listen_peer_urls).host, network, seed)
        self.options = options
        self.limits = LIMITS
        self.epoch_s = EARLIEST_S
        self.trace = TraceFile()
        self.recorder: StepRecorder | None = None  # one for all processes, so that its logical clock continues
        self.latest: StartedServer | None = None
        self.on_start: Callable[[StartedServer], None] = lambda _: None
        self._build = build
        self._design = design

    @property
    def url(self) -> str:
        return self.options.listen_peer_urls

    def time_of_day(self) -> float:
        return self.epoch_s + self.clock.time()

    async def call[T](self, request: Callable[[NodeBackend], Coroutine[Any, Any, T]]) -> T:
        """Run a client's request in the server. Raises RefusedError or UnknownOutcomeError."""
        if not (self.process and self.latest and self.is_serving):
            raise RefusedError("connection refused")
        try:
            return await self.process.call(request(self.latest.backend))
        except ConnectionResetError as error:
            raise UnknownOutcomeError(str(error)) from error
        except RequestError as error:
            if error in (errors.timed_out(), errors.stopped(), errors.transfer_timed_out()):
                raise UnknownOutcomeError(error.text) from error
            raise RefusedError(error.text) from error

    async def serve(self, system: ProcessSystem) -> None:
        timing = SLOW_MACHINE_TIMING if self._random.random() < SLOW_MACHINE_PROBABILITY else TIMING
        configuration = configuration_of(self.options, system)
        configuration = configuration._replace(timing=timing, limits=self.limits, design=self._design)
        async with started(configuration, self._build, system, lambda _: self.recorder, self.time_of_day) as server:
            await self._serve(server)

    async def _serve(self, server: StartedServer) -> None:
        server.driver.stops_at_contradictions = True
        self.on_start(server)
        self.latest = server
        ends = [server.running, asyncio.create_task(self._stop_requested.wait())]
        await asyncio.wait([*ends, server.has_base], return_when=asyncio.FIRST_COMPLETED)
        self.is_serving = server.has_base.done()
        await asyncio.wait(ends, return_when=asyncio.FIRST_COMPLETED)
        if not server.running.done():
            await server.node.resign()
        self.is_serving = False
        await asyncio.sleep(SHUTDOWN_S)


def options_for(name: str, url: str, others: Iterable[str], **more: Any) -> ServerOptions:
    """Return the options of a server; `others` are the other parts of --initial-cluster."""
    initial_cluster = ",".join([f"{name}={url}", *others])
    return ServerOptions(
        name=name, data_dir=str(DATA_DIR), listen_peer_urls=url, initial_cluster=initial_cluster, **more
    )


def initial_member_options(servers: int, **more: Any) -> list[ServerOptions]:
    """Return the options of each server of a new cluster."""
    urls = {name: f"http://{name}:1" for name in NAMES[:servers]}
    options = []
    for name, url in urls.items():
        others = [f"{other}={urls[other]}" for other in urls if other != name]
        options.append(options_for(name, url, others, **more))
    return options


def moved(options: ServerOptions, url: str) -> ServerOptions:
    """Return the options of a server with another peer URL."""
    others = options.initial_cluster.split(",")[1:]  # `options_for` puts the server itself first
    return replace(options, listen_peer_urls=url, initial_cluster=",".join([f"{options.name}={url}", *others]))
