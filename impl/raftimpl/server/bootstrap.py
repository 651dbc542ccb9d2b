"""The ways in which a server becomes a member at its start: it founds a cluster, joins one, or survives one."""

import asyncio

from msgspec.structs import replace

from raftimpl.core.types import Configuration, Persist, Snapshot
from raftimpl.server.config.options import ConfigurationError, ServerConfiguration
from raftimpl.server.logs import logger
from raftimpl.server.node.snapshotter import machine_from_disk
from raftimpl.server.storage.data_dir import DataDir, Members
from raftimpl.server.transport import tls
from raftimpl.server.transport.dialer import NO_EPOCHS, ask
from raftimpl.server.transport.protocol import VERSION, Handshake, HandshakeAnswer

NO_SERVER = -1
"""The sender and the receiver of the questions of a server without a data folder."""

JOIN_ATTEMPTS = 3


async def first_identity(configuration: ServerConfiguration) -> Members:
    """Return the identity for a new data folder, after asking the other servers. Raises ConfigurationError."""
    if configuration.options.force_new_cluster:
        raise ConfigurationError(
            f"--force-new-cluster: {configuration.data_dir} has no data: expected the data folder of a surviving server"
        )
    return await (join(configuration) if configuration.joins else found(configuration))


async def found(configuration: ServerConfiguration) -> Members:
    """Return the identity in the options, unless another server has seen this one before.

    As in etcd, servers that do not answer are no obstacle: in a new cluster, they may not have started yet.
    """
    own = configuration.members
    question = Handshake(VERSION, own.cluster_id, own.number, NO_SERVER, NO_EPOCHS, founder=own.me)
    await ask_others(configuration, question)
    return own


async def join(configuration: ServerConfiguration) -> Members:
    """Return the identity that `etcdctl member add` has created for the peer URLs of this server."""
    me = configuration.me
    question = Handshake(VERSION, 0, NO_SERVER, NO_SERVER, NO_EPOCHS, joins_at=me.peer_urls)
    reason = "there is no other server in --initial-cluster"
    for attempt in range(JOIN_ATTEMPTS):
        await asyncio.sleep(attempt * configuration.timing.election_timeout)
        for url, answer in (await ask_others(configuration, question)).items():
            if answer.admission:
                return answer.admission.with_me(replace(answer.admission.me, name=me.name))
            reason = f"{url}: {answer.refusal}"
    raise ConfigurationError(f"no server of the cluster admits this one: {reason}")


async def ask_others(configuration: ServerConfiguration, question: Handshake) -> dict[str, HandshakeAnswer]:
    """Return the answers of the other servers in --initial-cluster, by URL.

    Raises ConfigurationError if one of them refuses this server for good.
    """
    context = tls.client_context(configuration.peer_tls)
    urls = [url for server in configuration.members.servers if server != configuration.me for url in server.peer_urls]
    answers = await asyncio.gather(*(ask(url, question, context) for url in urls))
    by_url = dict(zip(urls, answers, strict=True))
    for url, answer in by_url.items():
        if answer.is_distrusted:
            raise ConfigurationError(f"the server at {url} refuses this one: {answer.refusal}")
    return by_url


async def force_new_cluster(folder: DataDir, own: Members) -> Members:
    """Make this server the only member of its cluster; return its new identity. The folder must then be opened again.

    Unlike etcd, it also keeps the entries that it does not know to be committed: the lost leader may have acknowledged
    them. The result is a snapshot, so that later members never apply a change that has removed this server.

    Raises DiskError, and ConfigurationError for a server without the data. After a crash, it can be repeated.
    """
    log = folder.durable.log
    last = log.configuration_at(log.last_index) or Configuration(frozenset(range(own.founders)))
    if not log.last_index or own.number not in last.members | last.removed:
        raise ConfigurationError(
            f"--force-new-cluster: {folder.path} has never caught up: expected the data folder of a surviving server"
        )
    me = frozenset({own.number})
    machine = machine_from_disk(folder, log.last_index)
    machine.applied_index = log.last_index + 1
    machine.last_change = machine.applied_index
    machine.members = {own.number: replace(machine.members.get(own.number, own.me), name=own.me.name, is_learner=False)}
    name = await folder.save_snapshot(machine.applied_index, machine.to_snapshot())

    # The generation comes first: the old members must never get the new log.
    own = replace(own, generation=own.generation + 1)
    folder.begin_generation(own)
    term = folder.durable.current_term + 1
    alone = Configuration(voters=me, removed=(last.members | last.removed) - me)
    snapshot = Snapshot(machine.applied_index, term, name, alone)
    folder.append(Persist(term, None, machine.applied_index + 1, snapshot=snapshot))
    await folder.sync()
    folder.record_commit(machine.applied_index)
    logger.warning(
        "forced a new cluster with this server as its only member; leave out --force-new-cluster at the next start",
        removed_members=len(last.members - me),
        revision=machine.store.revision,
    )
    return own
