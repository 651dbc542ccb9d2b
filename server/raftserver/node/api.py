"""`Node`: one member of a cluster that replicates a state machine, for asyncio."""

import asyncio
import os
from collections.abc import AsyncIterator, Callable, Collection, Mapping
from contextlib import AsyncExitStack, ExitStack, closing, suppress
from pathlib import Path
from typing import Any, NamedTuple, Self, overload

from msgspec.structs import replace

from raftimpl.core.raft import Raft
from raftimpl.core.types import JointChange
from raftimpl.features import Feature
from raftserver.common.json_logging import logger
from raftserver.common.net.listener import Listener
from raftserver.common.net.tls import TlsFiles
from raftserver.node import bootstrap, membership
from raftserver.node.backups import back_up
from raftserver.node.configuration import NodeConfiguration
from raftserver.node.driver.driver import Driver
from raftserver.node.driver.shutdown import shut_down
from raftserver.node.driver.trace_recorder import StepRecorder
from raftserver.node.errors import (
    ConfigurationError,
    OutcomeUnknownError,
    Reason,
    RequestFailedError,
    RequestRefusedError,
)
from raftserver.node.limits import Limits, Timing, valid
from raftserver.node.machine import result_of_read
from raftserver.node.membership import MembershipView
from raftserver.node.membership_changes import NEEDED_TO_JOIN, MemberChanges, valid_urls
from raftserver.node.records import Member
from raftserver.node.status import NodeStatus, Readiness, status_of
from raftserver.node.storage.data_dir import DataDir
from raftserver.node.storage.files import SYSTEM_CALLS, SystemCalls
from raftserver.node.storage.identity import Members
from raftserver.node.transport.dialer import Dialer
from raftserver.node.transport.tcp import TcpTransport
from raftserver.node.transport.tls import client_context


class Parts(NamedTuple):
    """The component classes and system calls that a node uses. Mutants and simulations replace some of them."""

    driver: type[Driver] = Driver
    directory: type[DataDir] = DataDir
    transport: type[TcpTransport] = TcpTransport
    listener: type[Listener] = Listener
    system: SystemCalls = SYSTEM_CALLS
    open_trace: Callable[[Members], StepRecorder | None] = lambda _: None


class Leadership(NamedTuple):
    """A node's view of who leads the cluster.

    Attributes:
        term: The latest term that the node has seen.
        leader: The current leader, or None if the node knows of no live leader, as during an election.
        is_leader: Whether the node itself is the leader.
    """

    term: int
    leader: Member | None
    is_leader: bool


class Node[Machine]:
    """One member of a Raft cluster, bound to a single asyncio event loop.

    Create a node with `start`, and use it in an `async with` block to stop it on exit.

    You can submit commands and reads to any node, not just the leader. A request can fail in two ways:

    - RequestRefusedError: the request had no effect.
    - OutcomeUnknownError: the request may have taken effect. It was still in progress when `Timing.request_timeout`
      expired or the node stopped.

    Methods that change the membership or the leader accept either a member's name or its id.

    A node shares its process with your program:

    - It belongs to the event loop that started it. From other loops or threads, use `BlockingNode`.
    - If you block that loop for an election timeout, the other nodes choose another leader.
    - It logs from that loop. If your log can block, as a pipe can, use a `logging.handlers.QueueHandler`.
    - Start it after any fork. A forked child cannot use the node, and a child forked directly from C keeps the node's
      descriptors until it calls `exec`.
    - If the process cannot start more threads, name lookups and snapshot checks block the event loop.
    - If the process runs out of file descriptors, new connections, snapshots and compaction wait. The node stops once a
      log segment reaches 1 GiB.

    Attributes:
        configuration: The settings that the node was started with, and the members recorded on disk.
        driver: The node's internals, exposed for simulations and tests. Not part of the public API.
        readiness: The health check behind `NodeStatus.is_ready`. Not part of the public API.
    """

    def __init__(
        self,
        configuration: NodeConfiguration,
        driver: Driver,
        transport: TcpTransport,
        system: SystemCalls,
        files: ExitStack,
    ) -> None:
        self.configuration = configuration
        self.driver = driver
        self._transport = transport
        self._system = system
        self._changes = MemberChanges(configuration, driver, transport)
        self.readiness = Readiness(driver)
        self._driver_task = asyncio.create_task(driver.run())
        jobs = (self._complete_join, self.readiness.keep_checking, self._resign_when_unfit)
        self._background = [asyncio.create_task(duty()) for duty in jobs]
        # This task owns the port and the files, so an error releases them too.
        self._running = asyncio.create_task(self._run(files))

    # Start and stop

    @classmethod
    async def start(
        cls,
        machine: Callable[[], Machine] | Callable[[Path], Machine],
        name: str,
        peers: Mapping[str, str],
        data_dir: str | os.PathLike[str],
        *,
        join: bool = False,
        listen: str | None = None,
        tls: TlsFiles | None = None,
        token: str = "",
        timing: Timing | None = None,
        limits: Limits | None = None,
        force_new_cluster: bool = False,
        rules: type[Raft] = Raft,
    ) -> Node[Machine]:
        """Start a node and recover its state from the data directory. Returns without waiting for a leader.

        Args:
            machine: Your `StateMachine` class, or any function that returns a new state machine. For a `DiskMachine`,
                the class or function takes one argument: a directory inside `data_dir`.
            name: The name of this node.
            peers: Maps the name of each initial member, including this node, to its URL: "http://host:port", or
                "https://host:port" if you pass `tls`. On later starts, the node reads the list of members from disk,
                and uses `peers` only for their URLs. If this node's URL has changed, the node tells the other members.
            data_dir: The directory for the log and the snapshots. It is created on the first start, and must be
                preserved across restarts.
            join: Whether to join a running cluster on the first start. Call `add_member` on that cluster first, and
                list this node and at least one other member in `peers`.
            listen: The URL to listen on, such as "http://0.0.0.0:2380". Defaults to this node's URL in `peers`.
            tls: This node's certificate and key. If `tls.trusted_ca` is set, peers must also present a certificate.
                Without a CA, peers are not authenticated, so make sure that only trusted hosts can reach the port.
            token: A name for the cluster. Use the same token on all initial members. While the cluster is first
                forming, the token keeps nodes of other clusters from connecting by mistake.
            timing: The heartbeat interval and the timeouts.
            limits: Batch and queue sizes, and how often to take snapshots.
            force_new_cluster: Make this node the only member, to recover from the permanent loss of a majority.
                Commands that never reached this node are lost. Use this option once, and omit it on later starts. As a
                precaution, the node refuses to start if a quorum of the old cluster is still reachable.
            rules: Your subclass of `Raft`, to run a design. Nodes whose classes have different names refuse each other,
                and a data directory opens only with the rules that have written it. A request that needs a feature
                which the design omits raises RequestRefusedError.

        Raises:
            ConfigurationError: An argument is invalid, the port is in use, the cluster refuses this node, or the node
                cannot run the `rules`.
            DiskError: The data directory is unusable.
            RemovedError: The node was removed from its cluster in an earlier run.
            StateMachineError: The state machine failed to restore the stored snapshot or to replay the log.
        """
        configuration = bootstrap.configuration_for(name, peers, data_dir, listen, tls, token, join)._replace(
            timing=valid(timing or Timing(), Timing),
            limits=valid(limits or Limits(), Limits),
            force_new_cluster=force_new_cluster,
            design=bootstrap.valid_design(rules),
        )
        return await cls.open(machine, configuration, Parts())

    @classmethod
    async def open(
        cls, machine: Callable[..., Machine], configuration: NodeConfiguration, parts: Parts
    ) -> Node[Machine]:
        """Start a node from a `NodeConfiguration` that you have built yourself. Most programs use `start` instead."""
        bootstrap.require_runnable(configuration)
        system = parts.system
        machine = bootstrap.valid_machine(machine)
        members, is_new = await bootstrap.identity(machine, configuration, parts.directory, system)
        configuration = configuration._replace(members=members)
        async with AsyncExitStack() as stack:
            files = stack.enter_context(ExitStack())
            directory = files.enter_context(
                closing(parts.directory.create_or_open(configuration.data_dir, members, system))
            )
            bootstrap.log_opened(directory, configuration, is_new)
            new_machine = files.enter_context(bootstrap.opened_machine(machine, directory, system))
            tls = configuration.tls
            dialer = Dialer(
                members,
                directory,
                configuration.client_urls,
                client_context(tls),
                system.random,
                configuration.given_urls,
            )
            transport = parts.transport(dialer, directory, tls.context() if tls else None, parts.listener)
            stack.push_async_callback(transport.close)
            try:
                await transport.listen([(url.host, url.port) for url in configuration.listen_urls])
            except OSError as error:
                urls = ",".join(map(str, configuration.listen_urls))
                raise ConfigurationError(f"cannot listen on {configuration.listen_option} {urls}: {error}") from error
            recorder = parts.open_trace(members)
            if recorder:
                files.callback(recorder.close)
            driver = parts.driver(
                bootstrap.new_rules(configuration),
                members.number,
                new_machine,
                directory,
                transport,
                configuration.timing,
                configuration.limits,
                system.random,
                recorder,
                members.servers,
                configuration.design,
            )
            bootstrap.abandon_interrupted_force(directory, members, driver.replica)
            has_moved = bootstrap.has_moved(configuration, system)
            stack.pop_all()  # until here, an error closes all that was opened
        node = cls(configuration, driver, transport, system, files)
        if has_moved:
            node._background.append(asyncio.create_task(node._changes.publish_move(directory)))
        return node

    async def _run(self, files: ExitStack) -> None:
        try:
            await self.driver.stopping.wait()
        finally:
            tasks = [self._driver_task, *self._background]
            await shut_down(self.driver, tasks, self._transport.close, files, self._system, self.configuration.data_dir)
        if self.driver.failure:
            raise self.driver.failure
        logger.info("the node stops, as requested")

    async def _resign_when_unfit(self) -> None:
        """Transfer leadership whenever this node's state machine has diverged or is blocking the cluster's writes."""
        driver = self.driver
        while True:
            applied_index = driver.replica.applied_index
            await asyncio.sleep(driver.timing.election_timeout)
            is_stuck = driver.applier.is_overloaded and driver.replica.applied_index == applied_index
            if is_stuck or driver.disk.divergence:
                await self.resign()

    async def _complete_join(self) -> None:
        """Publish the name of a new server. Then request its promotion, unless it was added to remain a learner."""
        me = self.configuration.me
        while True:
            published = self.driver.replica.members.get(me.number)
            with suppress(RequestFailedError):
                if published and published.name != me.name:
                    await self._changes.commit(lambda view: membership.naming(view, me.id, me.name))
                elif not self.is_learner:
                    return
                elif published and not published.is_learner:
                    await self.promote_member(me.id)
                    logger.info("this server has caught up, and is a voter now")
            await asyncio.sleep(self.driver.timing.heartbeat_interval)

    async def wait_joined(self) -> None:
        """Wait until this newly added node has caught up and become a voter.

        A node that was added with `add_member(learner=True)` does not become a voter automatically. On such a node, the
        call returns once the node has caught up.

        The call never times out. It raises RequestRefusedError if the node stops, or if its state machine is found to
        have diverged from the majority's.
        """
        self.driver.require_own_loop()
        me = self.configuration.me
        while self.is_learner:
            self.driver.require_serving()
            published = self.driver.replica.members.get(me.number)
            if published and published.name and published.is_learner:
                return
            with suppress(TimeoutError):  # a verdict of divergence wakes nobody
                async with asyncio.timeout(self.driver.timing.election_timeout):
                    await self.driver.wait_for_change()

    async def stop(self, transfer: bool = True) -> None:
        """Stop the node, and release its port and data directory. Raises the same errors as `wait_stopped`.

        If `transfer` is true, a leader first transfers leadership, so that clients need not wait for an election.

        If the disk or a `DiskMachine` hangs, the call raises StopTimeoutError after `Timing.request_timeout`. The node
        then no longer serves and its port is free, but the data directory stays locked until the disk responds. Only
        the machine's `close` may take any time.
        """
        self.driver.require_own_loop()
        try:
            if transfer:
                await self.resign()
        finally:
            self.driver.stop()
        await self.wait_stopped()

    async def wait_stopped(self) -> None:
        """Wait until the node has stopped.

        If an error stopped the node, that error is raised: StateMachineError, DiskError or RemovedError.
        """
        self.driver.require_own_loop()
        await asyncio.wait([self._running])  # unlike a plain await, a cancelled caller does not cancel the node
        self._running.result()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        await self.stop(transfer=kind is None)

    # Commands and reads

    async def new_request_id(self) -> str:
        """Return an id with which `propose` applies one command at most once, however late it is retried.

        The id is a short string of ASCII letters, digits and hyphens, so you can pass it through a URL or a header. It
        is valid on every node of this cluster, also after restarts. Get it shortly before the command's first attempt,
        because an id that is too old is answered with OutcomeUnknownError, even if it was never used.

        The call normally returns at once. A node that has just started, or has lost contact with the cluster, first
        catches up as `read` does, so that it issues no id that is already too old.

        Raises:
            RequestFailedError: The node has not caught up in time, or has stopped. You may simply call again.
        """
        self.driver.require_serving()
        if not self.readiness.is_up_to_date:
            await self.readiness.catch_up()
        return self.driver.issue_request_id()

    async def propose(self, command: Any, *, request_id: str | None = None) -> Any:
        """Commit a command, and return the result of applying it to this node's state machine.

        The node resends the command after message loss or an election, but the command is applied at most once. Once
        the call times out or is cancelled, the node stops resending. Concurrent commands may be applied in any order.

        Args:
            command: The command, which must be of the type that the state machine's `apply` method accepts.
            request_id: An id from `new_request_id`, which makes it safe to retry the command on any node (Raft thesis,
                section 6.3). If the cluster has already applied a command with this id, the call returns the original
                result instead of applying the command again. An id is remembered for at least five request timeouts,
                and for as long as it is among the last `Limits.request_ids`. Commands are compared by a hash of their
                encoding, in which the order within sets and dicts does not count.

                If you set `Limits.request_key_lifetime`, you may instead pass a unique key of your own, of at most 128
                bytes. A retry with such a key is safe only within that lifetime.

        Raises:
            RequestRefusedError: This call had no effect, for example because the command is of the wrong type, or
                because another command has used its `request_id` (`Reason.REUSED_REQUEST_ID`). An earlier attempt's
                outcome remains unknown.
            OutcomeUnknownError: The command may or may not have been applied. Retry with the same `request_id`, or call
                `read` on this node to find out. With `Reason.EXPIRED_REQUEST_ID`, this attempt had no effect, but the
                id is too old for the cluster to know the outcome of earlier attempts, so stop retrying.
            AlreadyAppliedError: This `request_id` was already applied, but its result was not stored.
        """
        outcome = self.driver.propose(command, request_id)
        if outcome.done():  # a retry that this node answers alone does not show that the node is ready
            return outcome.result()
        result = await outcome
        self.readiness.on_served()
        return result

    @overload
    async def read(self) -> Machine: ...

    @overload
    async def read[T](self, function: Callable[[Machine], T]) -> T: ...

    async def read[T](self, function: Callable[[Machine], T] | None = None) -> Machine | T:
        """Perform a linearizable read of the state machine (Raft thesis, section 6.4).

        The read waits until every command that was committed before the call has been applied.

        If a `propose` call on this node timed out, was cancelled, or was cut off by a restart, use a read to learn
        whether its command took effect. By the time the read returns, that command has been applied or never will be.

        Args:
            function: The query to run, such as `lambda machine: machine.value`. It must not modify the state machine.
                It runs in the same thread as `apply`, so no command is applied in the meantime. Any exception that it
                raises propagates to the caller.

        Returns:
            A deep copy of the function's result. If you omit `function`, you get the live state machine instead. Use it
            only until your next `await`, because the node may then modify or replace it.

        Raises:
            RequestFailedError: The request has timed out, the node has stopped, or the rules omit reads.
            TypeError: The result of `function` cannot be copied, or you omitted `function` when reading a
                `DiskMachine`.
        """
        self.driver.require_features(Feature.READS)
        result: Machine | T = await self.inspect(function)
        return result

    async def inspect(self, function: Callable[[Machine], Any] | None = None) -> Any:
        """Like `read`, but it also works if the rules omit reads. For servers and tests; not part of the public API."""
        await self.driver.confirm_read()
        self.driver.require_serving()  # a later command may have left the machine half changed
        replica = self.driver.replica
        if function is None or replica.on_disk is None:
            result = self.machine if function is None else result_of_read(function, replica.machine)
        else:
            reading = replica.on_disk.thread.submit(result_of_read, function, replica.machine)
            try:
                result = await asyncio.wrap_future(reading)
            finally:
                self.driver.require_serving()  # the same, for a command that was before it in the thread
        self.readiness.on_served()
        return result

    @property
    def machine(self) -> Machine:
        """This node's copy of the state machine.

        The copy may be stale. It may even be wrong, for example if `apply` is not deterministic. For a linearizable
        read, use `read` instead.
        """
        if self.driver.replica.on_disk:
            raise TypeError("a disk machine belongs to its own thread: use read(function)")
        return self.driver.replica.machine  # type: ignore[no-any-return]

    async def backup(self, file: str | os.PathLike[str], *, allow_disputed: bool = False) -> None:
        """Write a backup file that reflects every command committed before the call.

        The node keeps applying commands during the backup. Use `restore_backup` to create a new cluster from the file.
        Cancelling the call does not always prevent the file from being written.

        Args:
            file: The path of the backup file.
            allow_disputed: Whether to write the backup even during a dispute, when this node's state may be wrong (see
                `NodeStatus.is_disputed`). The file does not record the dispute, so keep it apart from other backups.

        Raises:
            RequestFailedError: The request has timed out, the node has stopped, or its state is disputed.
            DiskError: The file cannot be written. The node keeps running, and any existing file is left intact.
            StateMachineError: The state machine failed to take a snapshot.
        """
        await back_up(self.driver, Path(file).absolute(), self._system, allow_disputed)

    async def wait_for_change(self) -> None:
        """Wait until this node applies an entry, learns of a leader change, or stops."""
        if self.driver.is_stopping:
            await asyncio.sleep(self.driver.timing.heartbeat_interval)  # a caller's loop must not hold the event loop
        else:
            await self.driver.wait_for_change()

    def status(self) -> NodeStatus:
        """Return the node's status, for health checks, logs and metrics. Thread-safe, and works on a stopped node."""
        return status_of(self.driver, self.readiness, self._transport.expiry.certificates)

    # Leadership

    @property
    def term(self) -> int:
        """The latest term that this node has seen."""
        return self.driver.state.current_term

    @property
    def leadership(self) -> Leadership:
        """The current term and leader, as far as this node knows.

        Do not rely on `is_leader` for mutual exclusion, because the other nodes may already have elected a new leader.
        """
        state = self.driver.state
        leader_id = self.driver.live_leader
        leader = None if leader_id is None else self.driver.membership_view.members.get(leader_id)
        return Leadership(state.current_term, leader, leader_id == state.id)

    async def next_leadership(self, known: Leadership | None, timeout: float | None = None) -> Leadership:
        """Wait for the term or the leader to change, and return the new value of `leadership`.

        Pass the last value that you saw as `known`. If `leadership` already differs from that value, the call returns
        immediately. If `timeout` seconds pass without a change, the call returns the current value. Raises
        RequestRefusedError if the node has stopped.
        """
        self.driver.require_running()
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout):
                while self.leadership == known:
                    await self.driver.wait_for_change()
                    self.driver.require_running()
        return self.leadership

    async def watch_leadership(self) -> AsyncIterator[Leadership]:
        """Yield the value of `leadership` now and whenever it changes, until the node stops.

        If the value changes several times while your loop is busy, you receive only the latest value.
        """
        last = None
        while not self.driver.is_stopping:
            if self.leadership != last:
                last = self.leadership
                yield last
            else:
                await self.driver.wait_for_change()

    async def transfer_leadership(self, to: int | str) -> None:
        """Transfer leadership to another voter (Raft thesis, section 3.10).

        Call this method on the leader. `to` is the name or id of the voter that should take over. The call returns as
        soon as there is a new leader, even if a different voter won the election.
        """
        self.driver.require_features(Feature.TRANSFERS)
        number = self.driver.membership_view.find(to).number
        if number not in self.driver.membership_view.configuration.voters:
            raise RequestRefusedError(Reason.NOT_A_VOTER, str(to))
        await self.driver.move_leader(number)

    async def resign(self) -> None:
        """If this node is the leader, try to transfer leadership to the voter with the longest log."""
        self.driver.require_own_loop()
        if Feature.TRANSFERS in self.configuration.design.omits:
            return
        state = self.driver.state
        voters = self.driver.raft.configuration(state).voters - {state.id} - self.driver.comparison.unfit_peers
        others = list(filter(self.driver.has_answered, voters))
        if self.driver.is_leader and others and not self.driver.is_stopping:
            try:
                await self.driver.move_leader(max(others, key=lambda voter: state.match_index[voter]))
            except RequestFailedError as error:
                logger.warning("failed to transfer leadership", error=str(error))

    async def ask_leader(self, question: int) -> float:
        """Ask the leader for a value that only the leader knows, such as the time left on a lease.

        `question` is a number whose meaning is up to your application, for example the id of a lease. The leader calls
        `answer(question)`, where `answer` is the callback that you installed with `set_hooks`. This method returns the
        callback's result.
        """
        self.driver.require_own_loop()
        try:
            async with asyncio.timeout(self.driver.timing.request_timeout):
                while True:
                    leader = self.driver.state.leader_id
                    if leader is None or leader == self.driver.state.id:
                        answer = self.driver.answer(question)
                    else:
                        answer = await self._transport.ask(leader, question)
                    if answer is not None:
                        return answer
                    await asyncio.sleep(self.driver.timing.heartbeat_interval)
        except TimeoutError:
            raise OutcomeUnknownError(Reason.TIMED_OUT, "no leader has answered the question") from None

    def set_hooks(self, answer: Callable[[int], float | None], on_sync: Callable[[float], None]) -> None:
        """Install two callbacks: one handles `ask_leader` requests, and one monitors disk latency.

        Any node can call `ask_leader(question)` to get a value from the leader, such as the time left on a lease.

        Args:
            answer: Takes the question passed to `ask_leader` and returns the reply, or None to make `ask_leader` retry.
                It normally runs on the leader, but may run on another node during an election.
            on_sync: Called with the duration of each fsync, in seconds.
        """
        self.driver.answer = answer
        self.driver.on_sync = on_sync

    # Members

    @property
    def cluster_id(self) -> int:
        """The cluster's id, an unsigned 64-bit number that the first leader chooses at random.

        Until this node learns that id, the property returns a provisional id, derived from the initial members' names
        and the `token` passed to `start`. Early versions of this library did not choose a random id, so clusters
        created with those versions keep the provisional id permanently.
        """
        members = self.configuration.members
        return members.unique_id or self.driver.replica.cluster_id or members.cluster_id

    def members(self) -> tuple[Member, ...]:
        """Return the members known to this node, ordered by id. Call `read` first to get an up-to-date list."""
        return self.driver.membership_view.listed()

    @property
    def is_learner(self) -> bool:
        """Whether this node is a non-voting member. A newly added node cannot vote until it has caught up."""
        return self.driver.state.id not in self.driver.membership_view.configuration.all_voters

    def client_urls(self, member: Member) -> tuple[str, ...]:
        """Return the URLs at which a `Member` serves clients, or an empty tuple if it has not announced any."""
        is_me = member.id == self.configuration.me.id
        return self.configuration.client_urls if is_me else self._transport.client_urls.get(member.number, ())

    async def add_member(self, *urls: str, learner: bool = False) -> Member:
        """Add a member to the cluster, and return the new `Member`. The other nodes will connect to it at `urls`.

        Afterwards, start the new node with `Node.start(..., join=True)`, which also gives the member its name. The
        member begins as a non-voting learner, and becomes a voter automatically once it has caught up. Pass
        `learner=True` to keep it a learner until you call `promote_member` or `change_voters`.
        """
        self.driver.require_features(*NEEDED_TO_JOIN)
        id = self.driver.random.randrange(1, 2**64)
        peer_urls = valid_urls(*urls)
        most = self.configuration.max_learners
        added = await self._changes.commit(lambda view: membership.addition(view, id, peer_urls, learner, most))
        return replace(added.member, is_learner=True)

    async def promote_member(self, member: int | str) -> None:
        """Promote a learner to a voter. The request is refused if the learner has not caught up yet."""
        self.driver.require_features(Feature.CHANGES)
        read_s = await self._changes.measure_read(member)
        timeout_s = self.driver.timing.election_timeout
        await self._changes.commit(lambda view: membership.promotion(view, member, read_s, timeout_s))

    async def remove_member(self, member: int | str) -> None:
        """Remove a member permanently. The removed node stops with RemovedError."""
        await self._changes.commit(lambda view: membership.removal(view, member))

    async def update_member(self, member: int | str, *urls: str) -> None:
        """Replace a member's peer URLs."""
        peer_urls = valid_urls(*urls)
        await self._changes.commit(lambda view: membership.update(view, member, peer_urls))

    async def change_voters(self, add: Collection[int | str] = (), remove: Collection[int | str] = ()) -> None:
        """Promote the learners in `add` and remove the voters in `remove`, in a single membership change.

        The change uses joint consensus (section 6 of the Raft paper), so you can replace a server without temporarily
        changing the number of voters. The learners in `add` must have caught up.
        """
        if isinstance(add, str) or isinstance(remove, str):
            raise TypeError("expected lists of members, such as add=['d']")
        add = list(add)
        remove = list(remove)
        if not (add or remove):
            return
        self.driver.require_features(Feature.CHANGES, Feature.JOINT_CONSENSUS)
        reads_s = await asyncio.gather(*map(self._changes.measure_read, add))
        timeout_s = self.driver.timing.election_timeout

        def decide(view: MembershipView) -> JointChange:
            return membership.joint_change(view, dict(zip(add, reads_s, strict=True)), remove, timeout_s)

        await self._changes.commit(decide)
