"""Mistakes in handling a request that arrives after its retry, or after later requests."""

from raftproof import ScriptedCluster
from raftspec.properties import (
    ACKNOWLEDGED_ENTRIES_STAY,
    APPLIED_ENTRIES_STAY,
    APPLIES_COMMITTED_ENTRIES_IN_ORDER,
    LINEARIZABLE_READS,
    LOG_MATCHING,
    NO_PANIC,
)
from tests.checker.judging.adapter.textbook.beyond_figure_2.c_libraries import (
    LEASES,
    TEMPLATE,
    with_fields,
)
from tests.checker.judging.adapter.textbook.beyond_figure_2.mistake import mistake
from tests.checker.judging.adapter.textbook.beyond_figure_2.python_libraries import REMOTE_CALLS
from tests.checker.judging.adapter.textbook.beyond_figure_2.steps import (
    await_leader,
    establish,
    write_and_read,
)
from tests.checker.judging.adapter.textbook.catalogue import after, skips_the_term_check


class StartsOverAtTheFirstEntry:
    """Empties its log for a request whose entries begin at index 1."""

    def appends(self, request):
        if request["term"] == self.term and request["prev_log_index"] == 0 and request["entries"]:
            self.log.clear()
        return super().appends(request)


class AppendsWithoutComparing:
    """Skips the search for known entries once its log has reached the leader's term."""

    def appends(self, request):
        previous = request["prev_log_index"]
        is_in_step = request["term"] == request["prev_log_term"] == self.term and previous <= len(self.log)
        if is_in_step and self.term_at(previous) == self.term:
            request = request | {"prev_log_index": len(self.log)}
        return super().appends(request)


def time_out_call(cluster: ScriptedCluster, caller: str, callee: str):
    """Fail the open call from `caller` to `callee`, and return its request, which can still arrive."""
    [request] = cluster.take(caller, callee)
    cluster.ask("unreachable", caller, member=callee)
    return request


@mistake(APPLIED_ENTRIES_STAY, REMOTE_CALLS, StartsOverAtTheFirstEntry)
def late_first_request_empties_the_log(cluster: ScriptedCluster) -> None:
    """The first request of a cluster times out, is repeated, and arrives after the next write."""
    cluster.ask("timeout", "1")
    cluster.exchange("1", "2")
    late = time_out_call(cluster, "1", "2")
    cluster.replicate("1", "12", "paid")
    cluster.deliver(late)


@mistake(LOG_MATCHING, REMOTE_CALLS, AppendsWithoutComparing)
def late_request_is_appended_again(cluster: ScriptedCluster) -> None:
    """A follower relies on getting each entry once, because the leader waits for the answer to each call."""
    establish(cluster, "1", "123")
    cluster.ask("propose", "1", value="paid")
    cluster.ask("heartbeat", "1")
    late = time_out_call(cluster, "1", "2")
    cluster.replicate("1", "12")
    cluster.deliver(late)
    cluster.replicate("1", "12", "next")


@mistake(
    ACKNOWLEDGED_ENTRIES_STAY,
    TEMPLATE,
    {"keeps_suffix = has_entry(r, m->index, m->index_term)": "keeps_suffix = false"},
)
def late_snapshot_deletes_later_entries(cluster: ScriptedCluster) -> None:
    """A snapshot beyond the commit index replaces the whole log, also the entries that match (etcd-io/etcd#1763)."""
    establish(cluster, "1", "123")
    cluster.ask("propose", "1", value="first")
    cluster.pass_on("1", "2")
    cluster.ask("propose", "1", value="paid")
    *_, both = cluster.take("1", "3")
    cluster.pass_on("2", "1")
    cluster.ask("compact", "1")
    cluster.ask("heartbeat", "1")
    *_, snapshot = cluster.take("1", "3")
    cluster.deliver(both)
    cluster.pass_on("3", "1")
    cluster.deliver(snapshot)


APPLIES_APART_FROM_COMMITTING = {
    **with_fields("uint64_t applied;"),
    "    while (r->commit < index) r->options.callbacks.apply(r->options.user, raft_entry(r, ++r->commit));": """
    r->commit = max(r->commit, index);
    r->applied = max(r->applied, r->snapshot.index);
    while (r->applied < r->commit) r->options.callbacks.apply(r->options.user, raft_entry(r, ++r->applied));""",
    "    r->commit = m->index;": "r->commit = max(r->commit, m->index), r->applied = m->index;",
    **after("void raft_compact(Raft *r) {", "commit_up_to(r, r->commit);"),
}
"""A correct variant whose commit index never goes back, so that only its state machine can show a stale snapshot."""


@mistake(
    APPLIES_COMMITTED_ENTRIES_IN_ORDER,
    TEMPLATE.changed(APPLIES_APART_FROM_COMMITTING),
    {"if (m->index > r->commit) install_snapshot": "if (m->index > r->snapshot.index) install_snapshot"},
)
def late_snapshot_rolls_the_state_machine_back(cluster: ScriptedCluster) -> None:
    """A follower compares a snapshot with its own snapshot, instead of with its commit index."""
    establish(cluster, "1", "123")
    cluster.ask("propose", "1", value="first")
    [entry] = cluster.take("1", "3")
    cluster.settle("12")
    cluster.ask("compact", "1")
    cluster.ask("heartbeat", "1")
    *_, snapshot = cluster.take("1", "3")
    cluster.deliver(entry)
    cluster.pass_on("3", "1")
    cluster.replicate("1", "123", "paid")
    cluster.deliver(snapshot)


@mistake(NO_PANIC, TEMPLATE, {"index < r->snapshot.index || ": ""})
def late_request_refers_to_a_compacted_entry(cluster: ScriptedCluster) -> None:
    """A follower looks up the term of the request's previous entry, which its snapshot has replaced."""
    establish(cluster, "1", "123")
    cluster.ask("propose", "1", value="paid")
    [late] = cluster.take("1", "2")
    cluster.replicate("1", "123")
    cluster.ask("compact", "2")
    cluster.deliver(late)


@mistake(LINEARIZABLE_READS, LEASES, skips_the_term_check("m->type == RAFT_TIMEOUT_NOW"))
def late_transfer_of_an_earlier_leader_is_obeyed(cluster: ScriptedCluster) -> None:
    """The target starts an election that overrides the lease of a leader who knows of no transfer."""
    first, target, second = await_leader(cluster)
    cluster.ask("transfer", first, member=target)
    [late] = cluster.take(first, target)
    cluster.ask("transfer", first, member=second)
    cluster.settle("123")
    cluster.deliver(late)
    cluster.settle([first, target])
    write_and_read(cluster, [first, target], second)
