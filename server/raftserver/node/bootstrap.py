"""How a server becomes a member at startup: by bootstrapping a cluster, joining one, or forcing a new cluster."""

import asyncio
import os
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing, contextmanager
from functools import partial
from itertools import compress
from pathlib import Path
from types import UnionType
from typing import Any

from msgspec.structs import replace

from raftimpl.core.raft import MAX_APPEND_BYTES, Raft
from raftimpl.core.types import Configuration, Log, Persist, Snapshot
from raftimpl.description import Description, Tool, describe, refusal
from raftimpl.features import Feature
from raftserver.common.json_logging import logger
from raftserver.common.net.tls import TlsFiles
from raftserver.node.configuration import NodeConfiguration, Url, at_new_urls, initial_members, parse_url, urls_by_name
from raftserver.node.disk_machine import MachineThread, OnDisk
from raftserver.node.driver.snapshotter import replica_from_disk
from raftserver.node.errors import ConfigurationError, DiskError, MachineAheadError
from raftserver.node.machine import UnknownMachine, takes
from raftserver.node.membership import membership_view_of
from raftserver.node.replica import NewMachine, Replica
from raftserver.node.storage.data_dir import DataDir
from raftserver.node.storage.files import SYSTEM_CALLS, SystemCalls
from raftserver.node.storage.identity import Members, is_new_directory, recorded_members
from raftserver.node.storage.markers import require_may_rejoin
from raftserver.node.transport.admission import different_rules
from raftserver.node.transport.dialer import NO_INCARNATIONS, AppliedClusterId, Dialer, ask
from raftserver.node.transport.protocol import NO_CONNECTION, VERSION, Handshake, HandshakeAnswer
from raftserver.node.transport.tls import client_context, require_usable
from raftspec.quorum import majority

NO_SERVER = -1
"""The placeholder for an unknown server number in the handshakes of a server that has no data directory yet."""

JOIN_ATTEMPTS = 3


def configuration_for(
    name: str,
    peers: Mapping[str, str],
    data_dir: str | os.PathLike[str],
    listen: str | None = None,
    tls: TlsFiles | None = None,
    token: str = "",
    joins: bool = False,
    system: SystemCalls = SYSTEM_CALLS,
) -> NodeConfiguration:
    """Return the configuration for the arguments of `Node.start` and its data directory. Raises ConfigurationError."""
    urls = peer_urls(name, peers)
    require_type("data_dir", data_dir, str | os.PathLike, "a path")
    require_type("token", token, str, "a string")
    require_type("tls", tls, TlsFiles | None, "TlsFiles(cert, key, trusted_ca)")
    data_dir = Path(data_dir)
    listen_url = parse_url("listen", listen or peers[name])
    scheme = "https" if tls else "http"
    for url in (listen_url, *(peer_urls[0] for peer_urls in urls.values())):
        if url.scheme != scheme:
            raise ConfigurationError(f"invalid URL {url}: expected {scheme}, because tls is {'set' if tls else 'None'}")
    if tls:
        tls = TlsFiles(Path(tls.cert), Path(tls.key), Path(tls.trusted_ca) if tls.trusted_ca else None)
        require_usable(tls, "tls: {}")
    given = initial_members("peers", urls, name, token)
    recorded = recorded_members(data_dir, system)
    if recorded and recorded.me.name != name:
        raise ConfigurationError(
            f"{data_dir} belongs to {recorded.me.name}, not {name}: each node needs its own directory"
        )
    members = at_new_urls(recorded, given) if recorded else given
    return NodeConfiguration(
        members, joins and not recorded, data_dir, (listen_url,), tls=tls, given_urls=urls_by_name(given)
    )


def peer_urls(name: str, peers: Mapping[str, str]) -> dict[str, list[Url]]:
    """Parse the URLs in the `peers` argument. Raises ConfigurationError."""
    if not (isinstance(peers, Mapping) and all(isinstance(text, str) and text for text in (*peers, *peers.values()))):
        raise ConfigurationError(f"invalid peers {peers!r}: expected URLs by name, such as {{'a': 'http://host:2380'}}")
    if name not in peers:
        raise ConfigurationError(f"invalid name {name!r}: expected one of the peers, {', '.join(peers)}")
    return {peer: [parse_url(f"URL of {peer}", url)] for peer, url in peers.items()}


def require_type(name: str, value: object, kind: type | UnionType, expected: str) -> None:
    if not isinstance(value, kind):
        raise ConfigurationError(f"invalid {name} {value!r}: expected {expected}")


def valid_design(rules: type[Raft]) -> Description:
    """Return the description of the argument `rules`. Raises ConfigurationError."""
    if not (isinstance(rules, type) and issubclass(rules, Raft)):
        raise ConfigurationError(f"invalid rules {rules!r}: expected a subclass of raftimpl.core.Raft")
    return describe(rules)


def require_runnable(configuration: NodeConfiguration) -> None:
    """Raise ConfigurationError unless a node can run its design. Otherwise it must not bootstrap or join a cluster."""
    design = configuration.design
    timing = configuration.timing
    if not isinstance(design.waivers, Mapping):
        raise ConfigurationError(f"invalid {design.title}.waivers: expected a dict from each name to its reason")
    try:
        design.timers(new_rules(configuration), timing.heartbeat_interval, timing.election_timeout)
    except Exception as error:
        raise ConfigurationError(f"cannot create the rules {design.title}: {error!r}") from error
    if reason := refusal(Tool.SERVER, design):
        raise ConfigurationError(reason)


def new_rules(configuration: NodeConfiguration) -> Raft:
    design = configuration.design
    servers = configuration.members.initial_size
    pre_vote = configuration.pre_vote and Feature.PRE_VOTE not in design.omits
    # All options are passed, as in the proof of the code: it says nothing about the defaults of other rules.
    return design.rules(servers, configuration.limits.append_entries, MAX_APPEND_BYTES, spares=0, pre_vote=pre_vote)


def is_disk_machine(machine: Callable[..., Any]) -> bool:
    """Return whether a class or function makes a `DiskMachine`: it needs one argument, the directory."""
    may_be_one = hasattr(machine, "applied_index") or not isinstance(machine, type)
    return may_be_one and takes(machine, 1) and not takes(machine, 0)


def valid_machine(machine: Callable[..., Any]) -> Callable[..., Any]:
    """Validate a state machine factory, and return the factory to use. Raises ConfigurationError.

    A node with an invalid machine must not bootstrap or join a cluster. An in-memory machine is therefore created now,
    and the returned factory hands out that instance first.
    """
    if not callable(machine):
        raise ConfigurationError(f"invalid machine {machine!r}: expected its class, not an instance")
    if is_disk_machine(machine):
        return machine
    if not takes(machine, 0):
        raise ConfigurationError(
            f"invalid machine {machine!r}: expected a class or function without arguments, or a `DiskMachine`"
        )
    unused = [Replica(machine).machine]
    return lambda: unused.pop() if unused else machine()


@contextmanager
def opened_machine(machine: Callable[..., Any], directory: DataDir, system: SystemCalls) -> Iterator[NewMachine]:
    """Keep a `DiskMachine` open while its data directory is locked. Other kinds of machine need no setup."""
    if is_disk_machine(machine):
        with closing(MachineThread(machine, directory.machine_directory(), system.threads(1, "machine"))) as thread:
            yield partial(OnDisk, thread)
    else:
        yield machine


async def identity(
    machine: Callable[..., Any], configuration: NodeConfiguration, directory_class: type[DataDir], system: SystemCalls
) -> tuple[Members, bool]:
    """Return the identity with which a server opens its data directory, and whether the directory is new."""
    members = replace(configuration.members, rules=configuration.design.public_name)
    configuration = configuration._replace(members=members)
    if is_new_directory(configuration.data_dir, system):
        return await first_identity(configuration), True
    await claim_directory(configuration, directory_class, system)
    if not configuration.force_new_cluster:
        require_may_rejoin(configuration.data_dir, system)
        return members, False
    with closing(directory_class.create_or_open(configuration.data_dir, members, system)) as directory:
        require_survivor(directory, members)
        await require_lost_quorum(configuration, directory, system)
        with opened_machine(machine, directory, system) as new_machine:
            return await force_new_cluster(directory, members, new_machine, has_moved(configuration, system)), False


async def claim_directory(
    configuration: NodeConfiguration, directory_class: type[DataDir], system: SystemCalls
) -> None:
    """Record the rules in a restored directory. Raises ConfigurationError if a directory belongs to other rules.

    What stored votes and entries promise depends on the rules. For example, an entry that a small quorum has committed
    would be lost in an election by a majority.
    """
    path = configuration.data_dir
    rules = configuration.members.rules
    recorded = recorded_members(path, system)
    if recorded and recorded.rules is None:
        with closing(directory_class.create_or_open(path, recorded, system)) as directory:
            await directory.record_members(replace(recorded, rules=rules))
    elif recorded and recorded.rules != rules:
        raise ConfigurationError(
            f"{path} was written with the rules {recorded.rules}, but this server runs {rules}: start it with its"
            " earlier `rules`. To change the rules of a cluster, restore a backup into new directories"
        )


async def first_identity(configuration: NodeConfiguration) -> Members:
    """Return the identity for a new data directory, after asking the other servers. Raises ConfigurationError."""
    if configuration.force_new_cluster:
        raise ConfigurationError(
            f"`force_new_cluster=True`: {configuration.data_dir} has no data: expected the data directory of a"
            " surviving server"
        )
    return await (join(configuration) if configuration.joins else bootstrap(configuration))


async def bootstrap(configuration: NodeConfiguration) -> Members:
    """Return the identity that the options define, after checking that no peer has seen this server before.

    As in etcd, peers that do not respond are ignored, because in a new cluster they may not have started yet.
    """
    own = configuration.members
    question = Handshake(
        VERSION, own.cluster_id, own.number, NO_SERVER, NO_INCARNATIONS, initial_member=own.me, rules=own.rules
    )
    await ask_others(configuration, question)
    return own


async def join(configuration: NodeConfiguration) -> Members:
    """Return the identity of the member that was added with the peer URLs of this server."""
    me = configuration.me
    rules = configuration.members.rules
    question = Handshake(VERSION, 0, NO_SERVER, NO_SERVER, NO_INCARNATIONS, joins_at=me.peer_urls, rules=rules)
    reasons: dict[str, str] = {}
    for attempt in range(JOIN_ATTEMPTS):
        await asyncio.sleep(attempt * configuration.timing.election_timeout)
        for url, answer in (await ask_others(configuration, question)).items():
            if answer.admission and answer.admission.rules != rules:  # version 0.4.0 does not compare them
                raise ConfigurationError(
                    different_rules(f"the server at {url}", answer.admission.rules, me.name, rules)
                )
            if answer.admission:
                return answer.admission.with_me(replace(answer.admission.me, name=me.name))
            reasons[url] = f"{url}: {answer.refusal}"
    reason = "; ".join(reasons.values()) or "there is no other server among the initial members"
    raise ConfigurationError(f"no server of the cluster admits this one: {reason}")


async def ask_others(configuration: NodeConfiguration, question: Handshake) -> dict[str, HandshakeAnswer]:
    """Return the answers of the other initial members, by URL.

    Raises ConfigurationError if one of them refuses this server permanently.
    """
    context = client_context(configuration.tls)
    urls = [url for server in configuration.members.servers if server != configuration.me for url in server.peer_urls]
    answers = await asyncio.gather(*(ask(url, question, context) for url in urls))
    by_url = dict(zip(urls, answers, strict=True))
    for url, answer in by_url.items():
        if answer.is_distrusted:
            raise ConfigurationError(f"the server at {url} refuses this one: {answer.refusal}")
    return by_url


def require_survivor(directory: DataDir, own: Members) -> None:
    """Raise ConfigurationError unless a server has the data to begin a new cluster."""
    if directory.divergence:
        raise ConfigurationError(
            f"`force_new_cluster=True`: the state in {directory.path} has diverged from the majority: use another"
            " server or a backup. To keep this state anyway, delete the file `diverged` first"
        )
    if directory.disputes:
        raise ConfigurationError(
            f"`force_new_cluster=True`: the state in {directory.path} differs from another server's, and no majority"
            " has decided which is right. If you trust this state, delete the file `disputed` first"
        )
    log = directory.durable.log
    last = last_configuration(log, own)
    was_member = own.number in last.members | last.removed or directory.is_salvaged  # it may have lost its own addition
    if not (log.last_index and was_member):
        raise ConfigurationError(
            f"`force_new_cluster=True`: {directory.path} has never caught up: expected the data directory of a"
            " surviving server"
        )


async def require_lost_quorum(configuration: NodeConfiguration, directory: DataDir, system: SystemCalls) -> None:
    """Raise ConfigurationError if the old cluster can still work, because forcing a new one would destroy it."""
    own = configuration.members
    if directory.forced_from is not None:  # the old members only answer a server of their own generation
        own = replace(own, generation=directory.forced_from)
    log = directory.durable.log
    last = last_configuration(log, own)
    replica = replica_from_disk(directory, log.last_index, UnknownMachine)
    dialer = Dialer(own, directory, (), client_context(configuration.tls), system.random, configuration.given_urls)
    dialer.applied_cluster_id = lambda: AppliedClusterId(replica.cluster_id, replica.awaits_cluster_id)
    dialer.set_membership_view(membership_view_of(own.number, own.servers, last, replica, log))

    async def is_running(peer: int) -> bool:
        for _ in dialer.peers[peer].peer_urls:  # each attempt uses the next URL
            try:
                _, writer = await dialer.dial(peer, question=0)
            except DiskError:
                raise
            except NO_CONNECTION:
                continue
            writer.close()
            return True
        return False

    peers = sorted(last.all_voters & dialer.peers.keys())
    with closing(dialer.resolver):
        running = list(compress(peers, await asyncio.gather(*map(is_running, peers))))
    can_rejoin = own.generation == configuration.members.generation and not directory.is_salvaged
    usable = {*running, own.number} if can_rejoin else set(running)
    quorums = configuration.design.quorums
    needed = quorums.commit_size if quorums else majority
    if running and all(len(voters & usable) >= needed(len(voters)) for voters in last.voter_sets):
        advice = "start without that option" if can_rejoin else "replace this member instead"
        raise ConfigurationError(
            f"`force_new_cluster=True` would destroy a cluster that still has a quorum (running:"
            f" {', '.join(dialer.names[peer] for peer in running)}): {advice}, or stop the other members first"
        )


def last_configuration(log: Log, own: Members) -> Configuration:
    return log.configuration_at(log.last_index) or Configuration(frozenset(range(own.initial_size)))


async def force_new_cluster(
    directory: DataDir, own: Members, new_machine: NewMachine, is_moved: bool = False
) -> Members:
    """Make this server the only member of its cluster; return its new identity. The directory must then be reopened.

    Unlike etcd, this also keeps entries that are not known to be committed, because the lost leader may have
    acknowledged them. The state is saved as a snapshot, so that later members never apply a change that removed this
    server.

    Raises DiskError and StateMachineError. After an error or a crash, the call can be repeated.
    """
    log = directory.durable.log
    last = last_configuration(log, own)
    me = frozenset({own.number})
    directory.begin_force(own.generation)  # before a disk machine stores commands that may never be committed
    replica = replica_from_disk(directory, log.last_index, new_machine)
    if on_forced := getattr(replica.stepped, "on_forced_new_cluster", None):  # the store's; not in the public API
        on_forced()
    replica.applied_index = log.last_index + 1
    replica.last_change = replica.applied_index
    listed = own.me if is_moved else replica.members.get(own.number, own.me)
    replica.members = {own.number: replace(listed, name=own.me.name, is_learner=False)}
    name = await directory.save_snapshot(replica.applied_index, replica.to_snapshot())

    # The generation comes first: the old members must never get the new log.
    own = replace(own, generation=own.generation + 1)
    directory.begin_generation(own)
    term = directory.durable.current_term + 1
    alone = Configuration(voters=me, removed=(last.members | last.removed) - me)
    snapshot = Snapshot(replica.applied_index, term, name, alone)
    directory.append(Persist(term, None, replica.applied_index + 1, snapshot=snapshot))
    await directory.sync()
    directory.record_commit(replica.applied_index)
    directory.end_force()
    logger.warning(
        "forced a new cluster with this server as its only member;"
        " leave out `force_new_cluster=True` at the next start",
        removed_members=len(last.members - me),
        applied=replica.applied_index,
    )
    return own


def abandon_interrupted_force(directory: DataDir, own: Members, replica: Replica) -> None:
    """Let a server return to its old cluster after an interrupted `force_new_cluster`, if that has left no trace.

    `replica` has applied the entries that the server knows to be committed. Raises DiskError if a return is unsafe.
    """
    if directory.forced_from is None:
        return
    interrupted = f"a start of {directory.path} with `force_new_cluster=True` was interrupted"
    if directory.forced_from != own.generation:
        raise DiskError(
            f"{interrupted} after this server had left its cluster: repeat that start. If the old cluster works"
            " again, replace this member instead (`remove_member`, `add_member`, `join=True`)"
        )
    if replica.on_disk and replica.on_disk.is_ahead:
        raise MachineAheadError(
            f"{interrupted} after the state machine had applied uncommitted commands: repeat that start. To return to"
            f" the old cluster instead, delete {replica.on_disk.thread.directory}, which the node then rebuilds"
        )
    directory.end_force()
    logger.warning(f"{interrupted} before it had any effect; this server remains in its old cluster")


def has_moved(configuration: NodeConfiguration, system: SystemCalls) -> bool:
    """Return whether this server's configured URLs differ from the URLs recorded in its data directory."""
    me = configuration.me
    recorded = recorded_members(configuration.data_dir, system)
    return bool(recorded and me.name in configuration.given_urls and set(recorded.me.peer_urls) != set(me.peer_urls))


def log_opened(directory: DataDir, configuration: NodeConfiguration, is_new: bool) -> None:
    rules = configuration.design.public_name
    if is_new:
        logger.info("created the data directory", directory=str(configuration.data_dir), rules=rules)
    else:
        log = directory.durable.log
        logger.info("loaded the data directory", last_term=log.last_term, last_index=log.last_index, rules=rules)
    if directory.repaired:
        logger.warning("truncated an incomplete write at the end of the log", repaired=directory.repaired)
