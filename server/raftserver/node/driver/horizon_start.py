"""Decide when the replicas begin to skip commands whose request ids are too old: see `raftserver.node.request_ids`.

Version 0.4.0 applies such commands, so the replicas would differ if some of them began while others still run that
version. The leader therefore marks the beginning in the log: in the `ClusterId` of a new cluster, or else with a
`FirstHorizon`, once every member has reported that it knows this record.
"""

from collections.abc import Collection, Mapping

from raftimpl.core.types import Log
from raftserver.node.driver.request_window import ids_in
from raftserver.node.records import FirstHorizon, ReplicaReport

MAX_COUNTED_ENTRIES = 10_000
"""How far back a leader counts the ids in its log. Counting blocks the event loop, and older ids are rarely in use."""


def are_upgraded(peers: Collection[int], reports: Mapping[int, ReplicaReport], seen_peers: frozenset[int]) -> bool:
    """Return whether all these peers keep a horizon. A peer that no server has ever met is not waited for."""
    seen = seen_peers.union(reports, *(report.seen_peers for report in reports.values()))
    return all(peer in reports and reports[peer].keeps_horizon for peer in seen.intersection(peers))


def first_horizon(log: Log, remembered_ids: int) -> FirstHorizon:
    """Return the record to append to a leader's log, whose replica now remembers that many ids.

    The replicas have not noted which ids they have forgotten so far. The record's own index would be a safe horizon,
    but would fail all requests that are under way. So the horizon goes back as far as all later ids are remembered.
    """
    position = log.last_index
    later_ids = 0
    while position >= log.first_index and log.last_index - position < MAX_COUNTED_ENTRIES:
        count = ids_in(log.entry_at(position))
        if later_ids + count > remembered_ids:
            break
        later_ids += count
        position -= 1
    return FirstHorizon(position, later_ids)
