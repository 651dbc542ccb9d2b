"""`Node`: one member of a cluster that replicates a state machine, for asyncio."""

import asyncio
import os
from collections.abc import AsyncIterator, Callable, Collection, Mapping
from contextlib import AsyncExitStack, closing, suppress
from pathlib import Path
from typing import Any, Generic, NamedTuple, Self, TypeVar, overload

from msgspec.structs import replace

from raftimpl.core.raft import MAX_APPEND_BYTES, Raft
from raftimpl.core.types import JointChange
from raftimpl.logs import logger
from raftimpl.net.listener import Listener
from raftimpl.net.tls import TlsFiles
from raftimpl.node import bootstrap, membership
from raftimpl.node.backups import back_up
from raftimpl.node.changes import MemberChanges, valid_urls
from raftimpl.node.configuration import NodeConfiguration
from raftimpl.node.driver.driver import Driver
from raftimpl.node.driver.recorder import StepRecorder
from raftimpl.node.errors import (
    ConfigurationError,
    OutcomeUnknownError,
    Reason,
    RequestFailedError,
    RequestRefusedError,
)
from raftimpl.node.limits import Limits, Timing
from raftimpl.node.machine import result_of_read
from raftimpl.node.membership import MembershipView
from raftimpl.node.records import Member
from raftimpl.node.status import NodeStatus, Readiness, status_of
from raftimpl.node.storage.data_dir import DataDir, Members
from raftimpl.node.storage.files import SYSTEM_CALLS, SystemCalls
from raftimpl.node.transport.dialer import Dialer
from raftimpl.node.transport.tcp import TcpTransport
from raftimpl.node.transport.tls import client_context

Machine = TypeVar("Machine")
T = TypeVar("T")


class Parts(NamedTuple):
    """The classes of a node, and its access to the system. Mutants and simulations replace some."""

    raft: type[Raft] = Raft
    driver: type[Driver] = Driver
    directory: type[DataDir] = DataDir
    transport: type[TcpTransport] = TcpTransport
    listener: type[Listener] = Listener
    system: SystemCalls = SYSTEM_CALLS
    open_trace: Callable[[Members], StepRecorder | None] = lambda _: None


class Leadership(NamedTuple):
    """The leader of a term as a node knows it, None during an election; and whether that is the node itself."""

    term: int
    leader: Member | None
    is_leader: bool


class Node(Generic[Machine]):
    """One member of a cluster. `start` returns one, and `async with` stops it. It belongs to one event loop.

    Any node accepts any request. A request that fails raises RequestRefusedError if it has had no effect, and
    OutcomeUnknownError if it may have: after `Timing.request_timeout`, or when the node stops. A member is named by its
    name or by its id.

    Attributes:
        configuration: With the members that its data directory has.
        driver: Its inner state, for simulations and tests. It is not part of the public API.
    """

    def __init__(
        self,
        configuration: NodeConfiguration,
        driver: Driver,
        transport: TcpTransport,
        system: SystemCalls,
        resources: AsyncExitStack,
    ) -> None:
        self.configuration = configuration
        self.driver = driver
        self._transport = transport
        self._system = system
        self._changes = MemberChanges(configuration, driver, transport)
        self._readiness = Readiness(driver)
        # This task owns the resources, so an error releases them too.
        self._running = asyncio.create_task(self._run(resources))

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
    ) -> "Node[Machine]":
        """Start a node, with the state in its data directory. It does not wait for a leader.

        Args:
            machine: The class of your `StateMachine`, or any function that returns a new one. That of a `DiskMachine`
                takes one argument: a directory within `data_dir`.
            name: The name of this node.
            peers: The URL of each initial member by its name, with this one: "http://host:port", with `tls` "https://".
                Once the data directory exists, it has the members, and these only tell where they are. If this node's
                URL has changed, it tells the cluster.
            data_dir: The directory for the log and the snapshots. It is created at the first start, and must then be
                kept.
            join: Whether the first start joins a running cluster, after `add_member`. `peers` then needs this node and
                at least one other.
            listen: The URL to listen on, if not the one in `peers`, such as "http://0.0.0.0:2380".
            tls: This node's certificate and key. With `trusted_ca`, other nodes must show a certificate, too. Without
                it, anyone who reaches the port is a risk.
            token: A name for the cluster, the same at all initial members. It keeps new clusters apart until each has
                its own `cluster_id`.
            timing: Heartbeats and timeouts.
            limits: The sizes of batches and queues, and the distance between snapshots.
            force_new_cluster: Make this node the only member, after a majority is lost permanently. The cluster loses
                the commands that this node lacks. Pass it for one start only. The start is refused while the members
                that answer could still form a quorum.

        Raises:
            ConfigurationError: An argument is invalid, the port is in use, or the cluster refuses this node.
            DiskError: The data directory is unusable.
            StateMachineError: The machine has failed on the snapshot or the commands in the data directory.
        """
        configuration = bootstrap.configuration_for(name, peers, data_dir, listen, tls, token, join)._replace(
            timing=bootstrap.valid(timing or Timing(), Timing),
            limits=bootstrap.valid(limits or Limits(), Limits),
            force_new_cluster=force_new_cluster,
        )
        return await cls.open(machine, configuration, Parts())

    @classmethod
    async def open(
        cls, machine: Callable[..., Machine], configuration: NodeConfiguration, parts: Parts
    ) -> "Node[Machine]":
        """Like `start`, for a program that makes the configuration itself, as the etcd server does."""
        system = parts.system
        machine = bootstrap.valid_machine(machine)
        members, is_new = await bootstrap.identity(machine, configuration, parts.directory, system)
        configuration = configuration._replace(members=members)
        async with AsyncExitStack() as stack:
            directory = stack.enter_context(
                closing(parts.directory.create_or_open(configuration.data_dir, members, system))
            )
            bootstrap.log_opened(directory, configuration.data_dir, is_new)
            new_machine = stack.enter_context(bootstrap.opened_machine(machine, directory, system))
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
                stack.callback(recorder.close)
            timing = configuration.timing
            limits = configuration.limits
            # All options are passed, as in the proof of the code: it says nothing about the defaults of other rules.
            pre_vote = configuration.pre_vote
            raft = parts.raft(
                members.initial_size, limits.append_entries, MAX_APPEND_BYTES, spares=0, pre_vote=pre_vote
            )
            driver = parts.driver(
                raft,
                members.number,
                new_machine,
                directory,
                transport,
                timing,
                limits,
                system.random,
                recorder,
                members.servers,
            )
            bootstrap.abandon_interrupted_force(directory, members, driver.replica)
            has_moved = bootstrap.has_moved(configuration, system)
            resources = stack.pop_all()  # until here, an error closes all that was opened
        node = cls(configuration, driver, transport, system, resources)
        if has_moved:
            resources.callback(asyncio.create_task(node._changes.publish_move(directory)).cancel)
        return node

    async def _run(self, resources: AsyncExitStack) -> None:
        async with resources:
            duties = (self._complete_join, self._readiness.keep_probing, self._resign_when_unfit)
            background = [asyncio.create_task(duty()) for duty in duties]
            try:
                await self.driver.run()
                logger.info("the node stops, as requested")
            finally:
                for task in background:
                    task.cancel()
                if on_disk := self.driver.replica.on_disk:  # `close` would wait for its last call, and block the loop
                    await asyncio.wrap_future(on_disk.thread.finish())

    async def _resign_when_unfit(self) -> None:
        """Let another node lead while this one's state machine has diverged, or holds up the cluster's writes."""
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
        """Wait until a new node has caught up, and votes; or, if it was added as a `learner`, can be promoted.

        It has no timeout. Raises RequestRefusedError if the node stops or diverges.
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
        """Stop, and release the port and the data directory. Raises like `wait_stopped`.

        With `transfer`, a leader first lets another node lead, so that clients need not wait for an election.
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

        Raises the error that has stopped it, if any: StateMachineError, DiskError or RemovedError.
        """
        self.driver.require_own_loop()
        await asyncio.wait([self._running])  # unlike a plain await, a cancelled caller does not cancel the node
        self._running.result()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        await self.stop(transfer=kind is None)

    # Commands and reads

    async def propose(self, command: Any, *, request_id: str | None = None) -> Any:
        """Commit a command, and return the result of `apply` at this node.

        The node repeats it after lost messages and elections; it is applied at most once. After a timeout or a
        cancellation, the node never sends it again. Concurrent commands are applied in any order.

        Args:
            command: A value of the type that `apply` takes.
            request_id: A unique string of at most 128 bytes, such as a UUID. If the id is among the last
                `Limits.request_ids` that the cluster has applied, the command is not applied, and the call returns the
                first result. So a retry with the same id is safe, at any node (thesis 6.3).

        Raises:
            RequestRefusedError: This call has had no effect; for example, the command has another type.
            OutcomeUnknownError: It may have. Retry with the same `request_id`, or let `read` at this node decide.
            AlreadyAppliedError: An earlier call with this `request_id` has, and its result was not kept.
        """
        result = await self.driver.propose(command, request_id)
        self._readiness.on_served()
        return result

    @overload
    async def read(self) -> Machine: ...

    @overload
    async def read(self, function: Callable[[Machine], T]) -> T: ...

    async def read(self, function: Callable[[Machine], T] | None = None) -> Machine | T:
        """Read the state machine, once it has all commands that were committed before the call (thesis 6.4).

        So the read is linearizable. It also decides each command that has timed out or was cancelled at this node
        before, even before a restart: the machine has the command, or never will.

        Args:
            function: It gets the machine, in the machine's thread, and no command is applied meanwhile. It must not
                change the machine. An exception of it goes to the caller.

        Returns:
            A deep copy of the function's result. Without a function, the machine itself: use it before your next
            `await`, because commands change it, and a snapshot replaces it.

        Raises:
            RequestFailedError: No quorum has answered in time, or the node has stopped.
            TypeError: There is no function, and the machine is a `DiskMachine`; or its result cannot be copied.
        """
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
        self._readiness.on_served()
        return result

    @property
    def machine(self) -> Machine:
        """The state machine as it is now. It may lack committed commands, or have diverged: see `read`."""
        if self.driver.replica.on_disk:
            raise TypeError("a disk machine belongs to its own thread: use read(function)")
        return self.driver.replica.machine  # type: ignore[no-any-return]

    async def backup(self, file: str | os.PathLike[str]) -> None:
        """Write the state to a file, with all commands that were committed before the call. Commands continue.

        `restore_backup` begins a new cluster with the file. A call that is cancelled may still write the file.

        Raises:
            RequestFailedError: No quorum has answered in time, or the node has stopped.
            DiskError: The file cannot be written. The node continues, and an earlier file of this name is intact.
            StateMachineError: The machine has failed to make a snapshot.
        """
        await back_up(self.driver, Path(file).absolute(), self._system)

    async def wait_for_change(self) -> None:
        """Wait until this node applies an entry, learns of a change of the leader, or stops."""
        if self.driver.is_stopping:
            await asyncio.sleep(self.driver.timing.heartbeat_interval)  # a caller's loop must not hold the event loop
        else:
            await self.driver.wait_for_change()

    def status(self) -> NodeStatus:
        """Return the figures for health checks, logs and metrics. Any thread may call this, also after a stop."""
        return status_of(self.driver, self._readiness)

    # Leadership

    @property
    def term(self) -> int:
        """The latest term that this node knows."""
        return self.driver.state.current_term

    @property
    def leadership(self) -> Leadership:
        """The leader as this node knows it. That is no lock: another one may have been elected just now."""
        state = self.driver.state
        leader_id = self.driver.live_leader
        leader = None if leader_id is None else self.driver.membership_view.members.get(leader_id)
        return Leadership(state.current_term, leader, leader_id == state.id)

    async def next_leadership(self, known: Leadership | None, timeout: float | None = None) -> Leadership:
        """Return the leadership as soon as it differs from the `known` one, even if it changed before the call.

        After `timeout` seconds, return the unchanged leadership. Raises RequestRefusedError if the node has stopped.
        """
        self.driver.require_running()
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout):
                while self.leadership == known:
                    await self.driver.wait_for_change()
                    self.driver.require_running()
        return self.leadership

    async def watch_leadership(self) -> AsyncIterator[Leadership]:
        """Yield the current leadership, and then each new one, until the node stops. A slow reader skips some."""
        last = None
        while not self.driver.is_stopping:
            if self.leadership != last:
                last = self.leadership
                yield last
            else:
                await self.driver.wait_for_change()

    async def transfer_leadership(self, to: int | str) -> None:
        """Let a voter lead; return when another node does (thesis 3.10). Only the leader accepts this request."""
        number = self.driver.membership_view.find(to).number
        if number not in self.driver.membership_view.configuration.voters:
            raise RequestRefusedError(Reason.NOT_A_VOTER, str(to))
        await self.driver.move_leader(number)

    async def resign(self) -> None:
        """If this node leads, try to let the voter with the longest log lead."""
        self.driver.require_own_loop()
        state = self.driver.state
        voters = self.driver.raft.configuration(state).voters - {state.id} - self.driver.comparison.unfit_peers
        others = list(filter(self.driver.has_answered, voters))
        if self.driver.is_leader and others and not self.driver.is_stopping:
            try:
                await self.driver.move_leader(max(others, key=lambda voter: state.match_index[voter]))
            except RequestFailedError as error:
                logger.warning("failed to transfer leadership", error=str(error))

    async def ask_leader(self, question: int) -> float:
        """Return what the leader's function `answer` gives for a question, such as a time that only it measures."""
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
            raise OutcomeUnknownError(Reason.TIMED_OUT) from None

    def set_hooks(self, answer: Callable[[int], float | None], on_sync: Callable[[float], None]) -> None:
        """Set the `answer` for `ask_leader`, which is None to be asked again. `on_sync` gets each fsync's seconds."""
        self.driver.answer = answer
        self.driver.on_sync = on_sync

    # Members

    @property
    def cluster_id(self) -> int:
        """The id of the cluster, an unsigned 64-bit number. Its first leader chooses it at random.

        Until this node has applied that entry, and in a cluster that an earlier version has bootstrapped, the id
        derives from the names of the initial members and the token.
        """
        members = self.configuration.members
        return members.unique_id or self.driver.replica.cluster_id or members.cluster_id

    def members(self) -> tuple[Member, ...]:
        """Return the members as this node knows them, ordered by id. After `read`, they are up to date."""
        return self.driver.membership_view.listed()

    @property
    def is_learner(self) -> bool:
        """Whether this node does not vote. A new one does not until it has caught up."""
        return self.driver.state.id not in self.driver.membership_view.configuration.all_voters

    def client_urls(self, member: Member) -> tuple[str, ...]:
        """Return the `client_urls` in the configuration of a member, if it has announced them."""
        is_me = member.id == self.configuration.me.id
        return self.configuration.client_urls if is_me else self._transport.client_urls.get(member.number, ())

    async def add_member(self, *urls: str, learner: bool = False) -> Member:
        """Add a member, which you then start with `join`. Return it; it has no name before its first start.

        It becomes a voter when it has caught up. A `learner` waits for `promote_member` or `change_voters`.
        """
        id = self.driver.random.randrange(1, 2**64)
        valid = valid_urls(*urls)
        most = self.configuration.max_learners
        added = await self._changes.commit(lambda view: membership.addition(view, id, valid, learner, most))
        return replace(added.member, is_learner=True)

    async def promote_member(self, member: int | str) -> None:
        """Make a learner a voter. That is refused until it has caught up."""
        read_s = await self._changes.measure_read(member)
        timeout_s = self.driver.timing.election_timeout
        await self._changes.commit(lambda view: membership.promotion(view, member, read_s, timeout_s))

    async def remove_member(self, member: int | str) -> None:
        """Remove a member permanently. It stops with RemovedError."""
        await self._changes.commit(lambda view: membership.removal(view, member))

    async def update_member(self, member: int | str, *urls: str) -> None:
        """Change the URLs of a member."""
        valid = valid_urls(*urls)
        await self._changes.commit(lambda view: membership.update(view, member, valid))

    async def change_voters(self, add: Collection[int | str] = (), remove: Collection[int | str] = ()) -> None:
        """Promote some learners and remove some voters in one step, by joint consensus (section 6 of the paper).

        So a server can be replaced without a moment with more voters, or fewer. The learners must have caught up.
        """
        if isinstance(add, str) or isinstance(remove, str):
            raise TypeError("expected lists of members, such as add=['d']")
        add = list(add)
        remove = list(remove)
        if not (add or remove):
            return
        reads_s = await asyncio.gather(*map(self._changes.measure_read, add))
        timeout_s = self.driver.timing.election_timeout

        def decide(view: MembershipView) -> JointChange:
            return membership.joint_change(view, dict(zip(add, reads_s, strict=True)), remove, timeout_s)

        await self._changes.commit(decide)
