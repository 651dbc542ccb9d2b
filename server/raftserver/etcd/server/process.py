"""Run a server process from startup to shutdown: a node that replicates the store, and the API in front of it."""

import asyncio
import errno
import gc
import resource
import signal
import sys
import time
import traceback
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from msgspec import DecodeError

from raftimpl.core.checks import MAX_SERVER_ID
from raftimpl.core.types import RaftError
from raftimpl.description import Tool, refusal
from raftserver.common.json_logging import configure, logger
from raftserver.common.net.error_logging import report_failure
from raftserver.common.net.listener import Listener
from raftserver.common.net.log_queue import queued_stderr
from raftserver.etcd.api_server import ApiServer
from raftserver.etcd.server.auto_compaction import compact_regularly
from raftserver.etcd.server.config.options import ServerConfiguration, members_of
from raftserver.etcd.server.node_backend import NodeBackend
from raftserver.etcd.server.revision_base import WallClock, establish_base
from raftserver.etcd.store.machine import StoreMachine
from raftserver.node import Node
from raftserver.node.api import Parts
from raftserver.node.configuration import Url
from raftserver.node.driver.driver import Driver
from raftserver.node.driver.trace_recorder import StepRecorder, open_recorder
from raftserver.node.errors import ConfigurationError, DiskError, RemovedError, StateMachineError
from raftserver.node.storage.data_dir import DataDir
from raftserver.node.storage.files import SYSTEM_CALLS, SystemCalls
from raftserver.node.storage.identity import Members
from raftserver.node.transport.tcp import TcpTransport

SHUTDOWN_TIMEOUT_S = 2.0
"""Time that running requests of clients have to complete when the server stops."""

STATUS_INTERVAL_S = 60.0

ETCD_WORDS = {
    "`add_member`": "`etcdctl member add`",
    "`remove_member`": "`etcdctl member remove`",
    "`join=True`": "--initial-cluster-state existing",
    "`force_new_cluster=True`": "--force-new-cluster",
    "`rules`": "--rules",
    "`token`": "--initial-cluster-token",
    "backup or all be new": "backup or all be new; all restores need the same --bump-revision and raftserver version",
}
"""Maps the library calls that a node's error messages mention to the equivalent commands and options of etcd."""

SWITCH_INTERVAL_S = 0.0001
"""How long a thread waits for the interpreter while another one computes.

A write passes through the disk thread several times. With Python's default, 5 ms, a busy event loop would add that much
latency each time.
"""

GARBAGE_THRESHOLDS = (50_000, 20, 100)
"""Thresholds that make Python's garbage collector run rarely. It finds few cycles, but visits all keys and versions."""


EXIT_UNUSABLE = 2
EXIT_INTERRUPTED = 3
EXIT_CONTRADICTION = 70


class Build(NamedTuple):
    """The component classes of a server. Mutants replace one of them; simulations replace the listener."""

    driver: type[Driver] = Driver
    node: type[Node[StoreMachine]] = Node
    directory: type[DataDir] = DataDir
    transport: type[TcpTransport] = TcpTransport
    backend: type[NodeBackend] = NodeBackend
    listener: type[Listener] = Listener

    @property
    def parts(self) -> Parts:
        """The classes that the library's node uses."""
        return Parts(self.driver, self.directory, self.transport, self.listener)

    def with_parts(self, parts: Parts) -> Build:
        return Build(parts.driver, self.node, parts.directory, parts.transport, self.backend, parts.listener)


class StartedServer(NamedTuple):
    """A started server without its client listeners.

    The `running` task ends when the server must stop. No client may be served before the task `has_base` has ended.
    """

    configuration: ServerConfiguration
    node: Node[StoreMachine]
    backend: NodeBackend
    running: asyncio.Task[None]
    has_base: asyncio.Task[None]

    @property
    def driver(self) -> Driver:
        return self.node.driver


def in_etcd_words(text: str) -> str:
    """Rewrite a library message so that it names this server's commands and options instead of library calls."""
    for call, command in ETCD_WORDS.items():
        text = text.replace(call, command)
    return text


def run(configuration: ServerConfiguration, build: Build | None = None) -> int:
    """Run a server until SIGTERM or SIGINT, and log errors. Return the exit code.

    The code is EXIT_UNUSABLE for unusable options, disks or addresses, and EXIT_CONTRADICTION for a broken invariant.
    """
    configure(configuration.options.log_level, in_etcd_words, server=configuration.me.name)
    try:
        with queued_stderr(configuration.me.name):
            return serve_and_log_errors(configuration, build or Build())
    except KeyboardInterrupt:  # a second Ctrl-C; the caller would report it on stderr, which may be blocked
        return EXIT_INTERRUPTED


def serve_and_log_errors(configuration: ServerConfiguration, build: Build) -> int:
    try:
        asyncio.run(serve(configuration, build))
    except RemovedError as error:  # as in etcd, this is no failure: a supervisor should not start it again
        logger.warning(str(error))
    except (RaftError, OSError) as error:
        is_bug = isinstance(error, StateMachineError)
        cause = {"trace": "".join(traceback.format_exception(error.__cause__))} if is_bug else {}
        logger.error(str(error), kind=type(error).__name__, **cause)
        is_unusable = isinstance(error, ConfigurationError | DiskError | OSError)
        return EXIT_UNUSABLE if is_unusable else EXIT_CONTRADICTION
    except Exception as error:  # the caller would print it without the queue, and might block instead of exiting
        message = "internal error: send this line to whoever provided your copy of raftproof"
        if configuration.design.is_user_defined:
            message = f"error in the rules {configuration.design.public_name} or in the server: the trace shows where"
        logger.error(message, error=repr(error), trace=traceback.format_exc())
        return EXIT_CONTRADICTION
    return 0


async def serve(configuration: ServerConfiguration, build: Build) -> None:
    """Run a server until SIGTERM or SIGINT.

    Raises RaftError if it cannot start or must stop: ConfigurationError, DiskError, InvariantViolationError.
    """
    configuration.check_tls_files()
    for warning in configuration.warnings():
        logger.warning(warning)
    asyncio.get_running_loop().set_exception_handler(log_unhandled_error)
    gc.set_threshold(*GARBAGE_THRESHOLDS)
    sys.setswitchinterval(SWITCH_INTERVAL_S)
    raise_descriptor_limit()
    stop_requested = stop_on_signals()
    async with started(configuration, build) as server, AsyncExitStack() as stack:
        stack.callback(asyncio.create_task(log_status(server.node)).cancel)
        ends = [server.running, asyncio.create_task(stop_requested.wait())]
        recovered = asyncio.create_task(recover(server))
        await asyncio.wait([*ends, recovered], return_when=asyncio.FIRST_COMPLETED)
        if recovered.done():
            recovered.result()
            client_addresses = [(url.host, url.port) for url in configuration.listen_clients]
            tls = configuration.client_tls
            with listen_errors("listen-client-urls", configuration.listen_clients):
                api = ApiServer(server.backend, client_addresses, tls, configuration.api, configuration.browsers)
                await api.start()
            stack.push_async_callback(api.stop, SHUTDOWN_TIMEOUT_S)
            await listen_for_metrics(api, configuration)
            log_start(server.configuration, server.node)
        await asyncio.wait(ends, return_when=asyncio.FIRST_COMPLETED)
        if not server.running.done():
            await server.node.resign()
    logger.info("stopped")


@asynccontextmanager
async def started(
    configuration: ServerConfiguration,
    build: Build,
    system: SystemCalls = SYSTEM_CALLS,
    open_trace: Callable[[Members], StepRecorder | None] | None = None,
    clock: WallClock = time.time,
) -> AsyncIterator[StartedServer]:
    """Run a cluster member for the duration of the context. Both real and simulated servers start and stop here.

    Raises RaftError on entry if the server cannot start, and on exit if an error has stopped the server.
    """
    if reason := refusal(Tool.ETCD_SERVER, configuration.design):
        raise ConfigurationError(reason)
    open_trace = open_trace or partial(recorder_for, configuration.options.trace)
    parts = build.parts._replace(system=system, open_trace=open_trace)
    node = await build.node.open(StoreMachine, configuration.of_node, parts)
    running = asyncio.create_task(node.wait_stopped())
    retention = configuration.retention
    backend = build.backend(node, configuration.options.quota_backend_bytes)
    background = [asyncio.create_task(work) for work in (backend.expire_leases(), compact_regularly(node, retention))]
    for task in background:
        task.add_done_callback(report_failure)
    has_base = asyncio.create_task(establish_base(node, clock))
    configuration = configuration._replace(members=node.configuration.members)
    try:
        yield StartedServer(configuration, node, backend, running, has_base)
    finally:
        for task in (*background, has_base):
            task.cancel()
        # `await running` below raises the error, unless the block has raised its own.
        await asyncio.gather(running, node.stop(transfer=False), return_exceptions=True)
    await running


async def recover(server: StartedServer) -> None:
    """Wait until clients cannot see the data go back in time: after a recovery, or if `committed` was deleted."""
    await server.has_base
    driver = server.driver
    if driver.disk.commit_index is None and driver.state.log.entries:
        logger.info("the data directory has no commit index yet: clients are served as soon as there is a leader")
        while await driver.measure_read() is None and not (driver.is_stopping or driver.disk.divergence):
            logger.warning("still waiting for a leader; if the majority is lost, restart with --force-new-cluster")


async def listen_for_metrics(api: ApiServer, configuration: ServerConfiguration) -> None:
    for url in configuration.listen_metrics:
        with listen_errors("listen-metrics-urls", (url,)):
            await api.serve_pages((url.host, url.port), with_tls=url.scheme == "https")


def log_start(configuration: ServerConfiguration, node: Node[StoreMachine]) -> None:
    if len(node.members()) == 1 < len(members_of(configuration.options).servers):
        logger.warning("this server is the only member: its data directory has priority over --initial-cluster")
    logger.info(
        "serving",
        clients=[str(url) for url in configuration.listen_clients],
        peers=[str(url) for url in configuration.listen_peers],
        member=f"{configuration.me.id:x}",
        rules=node.status().rules,
        term=node.term,
        applied=node.status().applied_index,
        log=node.status().last_index,
    )


@contextmanager
def listen_errors(option: str, urls: tuple[Url, ...]) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise ConfigurationError(f"cannot listen on --{option} {','.join(map(str, urls))}: {error}") from error


def raise_descriptor_limit() -> None:
    """Allow as many open files as the system permits: each client needs one."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    try:
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    except (OSError, ValueError) as error:
        logger.warning("cannot raise the limit on open files", limit=soft, error=str(error))


def log_unhandled_error(_: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
    error = context.get("exception")
    logger.error(str(context.get("message")), error=repr(error), trace="".join(traceback.format_exception(error)))


def recorder_for(path: str, members: Members) -> StepRecorder | None:
    if not path:
        return None
    try:
        names = [f"#{number}" for number in range(MAX_SERVER_ID + 1)]  # not all servers know a later member's name
        for server in members.servers:
            if server.number < members.initial_size:
                names[server.number] = server.name
        return open_recorder(Path(path), names, members.initial_size)
    except OSError as error:
        reason = "expected a file, not a symbolic link" if error.errno == errno.ELOOP else error.strerror
        raise ConfigurationError(f"cannot write --trace {path}: {reason}") from error
    except DecodeError as error:
        raise ConfigurationError(f"invalid --trace {path}: expected a trace or a new file: {error}") from error


def stop_on_signals() -> asyncio.Event:
    """Return an event that SIGTERM or SIGINT sets. A second signal ends the process at once."""
    loop = asyncio.get_running_loop()
    stopping = asyncio.Event()

    def stop(number: int) -> None:
        logger.info("stopping", signal=signal.Signals(number).name)
        loop.remove_signal_handler(number)
        stopping.set()

    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, stop, number)
    return stopping


async def log_status(node: Node[StoreMachine]) -> None:
    """Log the status when the leader changes, and once a minute."""
    loop = asyncio.get_running_loop()
    logged = None
    due = loop.time() + STATUS_INTERVAL_S
    while True:
        status = node.status()
        term, leader, _ = node.leadership
        if (status.role, term, leader, node.cluster_id) != logged or loop.time() >= due:
            logged = (status.role, term, leader, node.cluster_id)
            due = loop.time() + STATUS_INTERVAL_S
            logger.info(
                "status",
                role=status.role,
                leader=leader.name if leader else None,
                cluster=f"{node.cluster_id:x}",
                term=term,
                committed=status.commit_index,
                applied=status.applied_index,
                revision=node.machine.store.revision,
            )
        await asyncio.sleep(0.1)
