"""A server process: data folder, transport, node and API, from start to shutdown."""

import asyncio
import gc
import resource
import signal
import sys
import traceback
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import AsyncExitStack, asynccontextmanager, closing, contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from msgspec import DecodeError

from raftimpl.core.checks import MAX_SERVER_ID
from raftimpl.core.raft import MAX_APPEND_BYTES, Raft
from raftimpl.core.types import RaftError, Role
from raftimpl.etcd.api import ApiServer
from raftimpl.etcd.wire.listener import Listener
from raftimpl.server import bootstrap
from raftimpl.server.backend import NodeBackend
from raftimpl.server.compactor import compact_regularly
from raftimpl.server.config.options import ConfigurationError, ServerConfiguration, Url, members_of
from raftimpl.server.errors import DiskError, RemovedError
from raftimpl.server.logs import configure, logger
from raftimpl.server.node.node import Node
from raftimpl.server.node.recorder import Recorder, open_recorder
from raftimpl.server.storage.data_dir import DataDir, is_new_folder
from raftimpl.server.storage.files import SYSTEM_CALLS, SystemCalls
from raftimpl.server.transport import tls
from raftimpl.server.transport.dialer import Dialer
from raftimpl.server.transport.tcp import TcpTransport
from raftimpl.store.errors import RequestError

SHUTDOWN_TIMEOUT_S = 2.0
"""Time that running requests of clients have to complete when the server stops."""

STATUS_INTERVAL_S = 60.0

SWITCH_INTERVAL_S = 0.0001
"""How long a thread waits for the interpreter while another one computes.

A write passes through the disk thread several times. With Python's default, 5 ms, a busy event loop would add that much
latency each time.
"""

GARBAGE_THRESHOLDS = (50_000, 20, 100)
"""Run the garbage collector rarely: there are few cycles, and it visits all keys and versions."""


EXIT_UNUSABLE = 2
EXIT_CONTRADICTION = 70


class Build(NamedTuple):
    """The classes of a server. Mutants replace one of them; simulations replace the listener."""

    raft: type[Raft] = Raft
    node: type[Node] = Node
    folder: type[DataDir] = DataDir
    transport: type[TcpTransport] = TcpTransport
    backend: type[NodeBackend] = NodeBackend
    listener: type[Listener] = Listener


class Server(NamedTuple):
    """A started server, without its addresses for clients. The task `running` ends if it must stop."""

    configuration: ServerConfiguration
    node: Node
    backend: NodeBackend
    running: asyncio.Task[None]


def run(configuration: ServerConfiguration, build: Build | None = None) -> int:
    """Run a server until SIGTERM or SIGINT, and log errors. Return the exit code.

    It is EXIT_UNUSABLE for unusable options, disks or addresses, and EXIT_CONTRADICTION for a broken invariant.
    """
    configure(configuration.options.log_level, server=configuration.me.name)
    try:
        asyncio.run(serve(configuration, build or Build()))
    except RemovedError as error:  # as in etcd, this is no failure: a supervisor should not start it again
        logger.warning(str(error))
    except (RaftError, OSError) as error:
        logger.error(str(error), kind=type(error).__name__)
        is_unusable = isinstance(error, ConfigurationError | DiskError | OSError)
        return EXIT_UNUSABLE if is_unusable else EXIT_CONTRADICTION
    return 0


async def serve(configuration: ServerConfiguration, build: Build) -> None:
    """Run a server until SIGTERM or SIGINT.

    Raises RaftError if it cannot start or must stop: ConfigurationError, DiskError, InvariantViolationError.
    """
    tls.require_usable(configuration)
    for warning in (*configuration.warnings(), *tls.warnings(configuration)):
        logger.warning(warning)
    asyncio.get_running_loop().set_exception_handler(log_unhandled_error)
    gc.set_threshold(*GARBAGE_THRESHOLDS)
    sys.setswitchinterval(SWITCH_INTERVAL_S)
    raise_descriptor_limit()
    stop_requested = stop_on_signals()
    async with started(configuration, build) as server, AsyncExitStack() as stack:
        stack.callback(asyncio.create_task(log_status(server.node)).cancel)
        ends = [server.running, asyncio.create_task(stop_requested.wait())]
        recovered = asyncio.create_task(recover_commit_index(server.node))
        await asyncio.wait([*ends, recovered], return_when=asyncio.FIRST_COMPLETED)
        if recovered.done():
            client_addresses = [(url.host, url.port) for url in configuration.listen_clients]
            api = ApiServer(server.backend, client_addresses, configuration.client_tls, configuration.api)
            with listen_errors("listen-client-urls", configuration.listen_clients):
                await api.start()
            stack.push_async_callback(api.stop, SHUTDOWN_TIMEOUT_S)
            await listen_for_metrics(api, configuration)
            log_start(server.configuration, server.node)
        await asyncio.wait(ends, return_when=asyncio.FIRST_COMPLETED)
        if not server.running.done():
            await transfer_leadership(server.node)
    logger.info("stopped")


@asynccontextmanager
async def started(
    configuration: ServerConfiguration,
    build: Build,
    system: SystemCalls = SYSTEM_CALLS,
    open_trace: Callable[[ServerConfiguration], Recorder | None] | None = None,
) -> AsyncIterator[Server]:
    """Run a member of a cluster within a context. Real and simulated servers both start and stop here.

    Raises RaftError if it cannot start; and at the end, if an error has stopped it.
    """
    members = configuration.members
    is_new = is_new_folder(configuration.data_dir, system)
    if is_new:
        members = await bootstrap.first_identity(configuration)
    elif configuration.options.force_new_cluster:
        with closing(build.folder.create_or_open(configuration.data_dir, members, system)) as folder:
            members = await bootstrap.force_new_cluster(folder, members)
    configuration = configuration._replace(members=members)
    async with AsyncExitStack() as stack:
        folder = stack.enter_context(closing(build.folder.create_or_open(configuration.data_dir, members, system)))
        log_opened(folder, configuration.data_dir, is_new)
        files = configuration.peer_tls
        client_urls = tuple(map(str, configuration.client_urls))
        dialer = Dialer(members, folder.publish_epochs, client_urls, tls.client_context(files), system.random)
        transport = build.transport(dialer, folder, files.context() if files else None, build.listener)
        stack.push_async_callback(transport.close)
        with listen_errors("listen-peer-urls", configuration.listen_peers):
            await transport.listen([(url.host, url.port) for url in configuration.listen_peers])
        recorder = (open_trace or recorder_for)(configuration)
        if recorder:
            stack.callback(recorder.close)
        timing = configuration.timing
        limits = configuration.limits
        # All options are passed, as in the proof of the code: it says nothing about the defaults of other rules.
        pre_vote = configuration.options.pre_vote
        raft = build.raft(members.founders, limits.append_entries, MAX_APPEND_BYTES, spares=0, pre_vote=pre_vote)
        node = build.node(
            raft, members.number, folder, transport, timing, limits, system.random, recorder, members.servers
        )
        running = asyncio.create_task(node.run())
        stack.push_async_callback(asyncio.wait, [running])
        stack.callback(node.stop)
        backend = build.backend(configuration, node, transport)
        for work in (
            backend.publish_start(),
            backend.complete_join(),
            compact_regularly(node, configuration.retention),
        ):
            stack.callback(asyncio.create_task(work).cancel)
        yield Server(configuration, node, backend, running)
    await running


def log_opened(folder: DataDir, path: Path, is_new: bool) -> None:
    if is_new:
        logger.info("created the data folder", folder=str(path))
    else:
        log = folder.durable.log
        logger.info("loaded the data folder", last_term=log.last_term, last_index=log.last_index)
    if folder.repaired:
        logger.warning("truncated an incomplete write at the end of the log", repaired=folder.repaired)


async def recover_commit_index(node: Node) -> None:
    """Wait for a leader if the data folder does not tell how much of the log this server had applied."""
    if node.disk.commit_index is None and node.state.log.entries:
        logger.info("the data folder has no commit index yet: clients are served as soon as there is a leader")
        while await node.measure_read() is None:
            logger.warning("still waiting for a leader; if the majority is lost, restart with --force-new-cluster")


async def listen_for_metrics(api: ApiServer, configuration: ServerConfiguration) -> None:
    for url in configuration.listen_metrics:
        with listen_errors("listen-metrics-urls", (url,)):
            await api.serve_pages((url.host, url.port), with_tls=url.scheme == "https")


def log_start(configuration: ServerConfiguration, node: Node) -> None:
    if len(node.roster.members) == 1 < len(members_of(configuration.options).servers):
        logger.warning("this server is the only member: its data folder has priority over --initial-cluster")
    logger.info(
        "serving",
        clients=[str(url) for url in configuration.listen_clients],
        peers=[str(url) for url in configuration.listen_peers],
        cluster=f"{configuration.members.cluster_id:x}",
        member=f"{configuration.me.id:x}",
        term=node.state.current_term,
        applied=node.machine.applied_index,
        log=node.state.log.last_index,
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


def recorder_for(configuration: ServerConfiguration) -> Recorder | None:
    path = configuration.options.trace
    if not path:
        return None
    try:
        names = [f"s{number}" for number in range(MAX_SERVER_ID + 1)]  # of those that have joined, on all servers
        for server in configuration.members.servers:
            if server.number < configuration.members.founders:
                names[server.number] = server.name
        return open_recorder(Path(path), names)
    except OSError as error:
        raise ConfigurationError(f"cannot write --trace {path}: {error.strerror}") from error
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


async def transfer_leadership(node: Node) -> None:
    """Let another server lead before this one stops, so that clients need not wait for an election (thesis 3.10)."""
    state = node.state
    others = node.raft.configuration(state).voters - {state.id}
    if state.role is not Role.LEADER or not others:
        return
    best = max(others, key=lambda voter: state.match_index[voter])
    try:
        await node.move_leader(best)
    except RequestError as error:
        logger.warning("failed to transfer leadership", error=error.text)


async def log_status(node: Node) -> None:
    """Log the status when the leader changes, and once a minute."""
    loop = asyncio.get_running_loop()
    logged = None
    due = loop.time() + STATUS_INTERVAL_S
    while True:
        state = node.state
        status = (state.role, state.leader_id, state.current_term)
        if status != logged or loop.time() >= due:
            leader = node.roster.members.get(-1 if state.leader_id is None else state.leader_id)
            logged = status
            due = loop.time() + STATUS_INTERVAL_S
            logger.info(
                "status",
                role=state.role.value,
                leader=leader.name if leader else None,
                term=state.current_term,
                committed=state.commit_index,
                applied=node.machine.applied_index,
                revision=node.machine.store.revision,
            )
        await asyncio.sleep(0.1)
