"""A simulated machine, on which `raftserver.etcd.server.process.started` runs as in a real process."""

import asyncio
import io
import logging
from collections.abc import Callable, Coroutine, Iterable, Iterator, Sequence
from contextlib import contextmanager
from contextvars import Context
from pathlib import Path
from random import Random
from typing import Any, TypeVar

import structlog
from msgspec.structs import replace
from structlog.contextvars import bind_contextvars, merge_contextvars

from raftimpl.core.checks import MAX_SERVER_ID
from raftserver.etcd.server.config.options import ServerOptions, configuration_of, url_of
from raftserver.etcd.server.node_backend import NodeBackend
from raftserver.etcd.server.process import Build, StartedServer, started
from raftserver.etcd.store import errors
from raftserver.etcd.store.errors import RequestError
from raftserver.node.driver.driver import Driver
from raftserver.node.driver.trace_recorder import StepRecorder
from raftserver.node.errors import DiskError, RequestFailedError, StopTimeoutError
from raftserver.node.limits import Timing
from raftserver.torture.checks import POLL_INTERVAL_S, FailedCheckError
from raftserver.torture.nemesis import Link
from raftserver.torture.simulated.limits import LIMITS
from raftserver.torture.simulated.network import (
    NetworkedProcess,
    SimulatedTransport,
    VirtualListener,
    VirtualNetwork,
)
from raftserver.torture.simulated.slow_failing_disk import DATA_DIR, ProcessSystem, SimulatedDataDir, VirtualDisk
from raftserver.torture.simulated.virtual_time import HostClock
from raftserver.torture.workload import RefusedError, UnknownOutcomeError

T = TypeVar("T")

TIMING = Timing(heartbeat_interval=0.05, election_timeout=0.3, request_timeout=1.5)
"""The timing of simulated nodes. It is faster than in real clusters, so that a run contains more events."""

SLOW_MACHINE_TIMING = TIMING._replace(work_slice=0, work_pause=0.002)
"""A timing that makes the state machine pause after every step, as if each entry were large."""

SLOW_MACHINE_PROBABILITY = 0.25

CALLS_AFTER_STOP_S = 10.0
"""Time within which all calls at a stopped node must have returned. It is longer than every timeout of a node."""

SHUTDOWN_S = 0.01
"""Time for running calls to end when a server stops."""

MAX_UNNOTICED_S = 1.0
"""The longest time until other servers notice that a machine's connections broke in a power failure."""

NAMES = [f"s{number}" for number in range(MAX_SERVER_ID + 1)]


class TraceFile(io.BytesIO):
    """A file that all processes of a machine continue."""

    def close(self) -> None:
        pass


class VirtualHost:
    """A machine with its disk, on which one process at a time runs `serve`. `host_name` is its name in the network.

    `on_error` is called when an error has ended a process, and `on_exit` when a process has stopped cleanly.
    """

    def __init__(self, name: str, host_name: str, network: VirtualNetwork, seed: str) -> None:
        self.name = name
        self.host_name = host_name
        self.clock = HostClock(asyncio.get_running_loop())
        self.disk = VirtualDisk()
        self.process: NetworkedProcess | None = None
        self.is_serving = False
        self.error: BaseException | None = None
        self.on_error: Callable[[BaseException], None] = lambda _: None
        self.on_exit: Callable[[], None] = lambda: None
        self._network = network
        self._random = Random(f"{seed}/{name}")

    async def serve(self, system: ProcessSystem) -> None:
        """Run until `_stop_requested` is set."""
        raise NotImplementedError

    def start(self) -> None:
        if self.process is None:
            self.error = None
            self.process = NetworkedProcess(self.clock, self.host_name, self._network)
            self.process.set_exception_handler(self._on_unhandled_error)
            self._stop_requested = asyncio.Event()
            self.process.create_task(self._run(self.process), context=Context())  # without the starter's log fields

    def terminate(self) -> None:
        """Ask the process to stop, as SIGTERM does."""
        self._stop_requested.set()

    def kill(self, unnoticed_s: float = 0.0) -> None:
        """End the process, as SIGKILL does: the operating system keeps all written data."""
        if self.process:
            self.process.kill()
            self.process.close_sockets(unnoticed_s)
            self.process = None
            self.is_serving = False

    def lose_power(self) -> None:
        self.kill(self._random.uniform(0, MAX_UNNOTICED_S))
        self.disk.root = self.disk.root.after_power_loss(self._random)

    async def _run(self, process: NetworkedProcess) -> None:
        bind_contextvars(server=self.name)
        system = ProcessSystem(self.disk, process, Random(self._random.random()))
        failure = None
        try:
            await self.serve(system)
        except Exception as error:
            failure = error
        if process is self.process:
            self.is_serving = False
            if failure:
                await wait_for_slow_disk(system)
            failure = None if isinstance(failure, StopTimeoutError) else failure
            self._end(process, await leftovers(process, system) or failure)

    def _on_unhandled_error(self, process: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        error = context.get("exception")
        is_of_abandoned_call = isinstance(error, RequestError | RequestFailedError | DiskError)
        if error and not is_of_abandoned_call:
            self._end(process, error)

    def _end(self, process: asyncio.AbstractEventLoop, error: BaseException | None) -> None:
        if process is self.process:  # otherwise, it was killed
            self.kill()
            self.error = error
            if error:
                self.on_error(error)
            else:
                self.on_exit()


def host_links(hosts: Sequence[VirtualHost], links: Iterable[Link]) -> set[tuple[str, str]]:
    """Translate links between positions in `hosts` to links between names in the network."""
    return {(hosts[sender].host_name, hosts[receiver].host_name) for sender, receiver in links}


def open_data_files(system: ProcessSystem) -> list[str]:
    return [path for path in system.open_paths() if Path(path).is_relative_to(DATA_DIR)]


async def wait_for_slow_disk(system: ProcessSystem) -> None:
    """Give a node that has not waited for its disk the time to close its files once the disk responds."""
    waited_s = 0.0
    while open_data_files(system) and waited_s < CALLS_AFTER_STOP_S:
        await asyncio.sleep(POLL_INTERVAL_S)
        waited_s = 0.0 if system.disk.is_hanging else waited_s + POLL_INTERVAL_S


async def leftovers(process: NetworkedProcess, system: ProcessSystem) -> FailedCheckError | None:
    """Return an error if a stopped node has left open files or unfinished calls in the program that embeds it."""
    if paths := open_data_files(system):
        return FailedCheckError("open files", f"it has stopped, but keeps {', '.join(paths)} open")
    if process.calls:
        await asyncio.wait(process.calls, timeout=CALLS_AFTER_STOP_S)
    if not all(call.done() for call in process.calls):
        return FailedCheckError("calls", f"a call has not returned {CALLS_AFTER_STOP_S:g} s after its stop")
    return None


class VirtualServer(VirtualHost):
    """A machine with an etcd server, and its options.

    `latest` is the server of the last process that has started completely. `on_start` is called in each such process.
    """

    def __init__(self, options: ServerOptions, build: Build, network: VirtualNetwork, seed: str) -> None:
        super().__init__(options.name, url_of("listen-peer-urls", options.listen_peer_urls).host, network, seed)
        self.options = options
        self.limits = LIMITS
        self.trace = TraceFile()
        self.recorder: StepRecorder | None = None  # one for all processes, so that its logical clock continues
        self.latest: StartedServer | None = None
        self.on_start: Callable[[StartedServer], None] = lambda _: None
        self._build = build

    @property
    def url(self) -> str:
        return self.options.listen_peer_urls

    async def call(self, request: Callable[[NodeBackend], Coroutine[Any, Any, T]]) -> T:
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
        configuration = configuration_of(self.options, system)._replace(timing=timing, limits=self.limits)
        async with started(configuration, self._build, system, lambda _: self.recorder) as server:
            await self._serve(server)

    async def _serve(self, server: StartedServer) -> None:
        server.driver.stops_at_contradictions = True
        self.on_start(server)
        self.latest = server
        self.is_serving = True
        stop_requested = asyncio.create_task(self._stop_requested.wait())
        await asyncio.wait([server.running, stop_requested], return_when=asyncio.FIRST_COMPLETED)
        if not server.running.done():
            await server.node.resign()
        self.is_serving = False
        await asyncio.sleep(SHUTDOWN_S)


class WatchedDriver(Driver):
    """Calls `on_alarm` when the node's own comparison of the replicas first finds a difference."""

    on_alarm: Callable[[str], None]
    _has_alarmed = False

    def tick(self) -> None:
        super().tick()
        comparison = self.comparison
        if (comparison.problem or comparison.differing) and not self._has_alarmed:
            self._has_alarmed = True
            problem = comparison.problem or f"its copy differs from servers {sorted(comparison.differing)}"
            self.on_alarm(f"{NAMES[self.state.id]} raises an alarm: {problem}")


def simulated_build(
    build: Build, on_alarm: Callable[[str], None], appended_change: asyncio.Event | None = None
) -> Build:
    """Return the classes for a simulation. They are mixed into the build's own, which a mutant may have replaced."""
    driver = type("Driver", (WatchedDriver, build.driver), {"on_alarm": staticmethod(on_alarm)})
    transport = type("Transport", (SimulatedTransport, build.transport), {"appended_change": appended_change})
    directory = type("Directory", (SimulatedDataDir, build.directory), {})
    return build._replace(driver=driver, transport=transport, directory=directory, listener=VirtualListener)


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


@contextmanager
def logging_to(path: Path) -> Iterator[None]:
    """Write the logs of all servers to one file, with the time of the running loop."""
    now = asyncio.get_running_loop().time

    def render(_: object, __: str, fields: Any) -> str:
        head = f"{now():8.3f} {fields.pop('server', ''):4} {fields.pop('event')}"
        return "  ".join([head, *(f"{name}={value}" for name, value in fields.items())])

    before = structlog.get_config() if structlog.is_configured() else None
    with path.open("w", encoding="utf-8") as file:
        structlog.configure(
            processors=[merge_contextvars, render],
            wrapper_class=structlog.make_filtering_bound_logger(logging.INFO),
            logger_factory=structlog.WriteLoggerFactory(file),
        )
        try:
            yield
        finally:
            if before:
                structlog.configure(**before)
            else:  # nodes use `logging` only while structlog is not configured
                structlog.reset_defaults()
