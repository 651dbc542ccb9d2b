"""Checks that a design really refuses the features that it omits. A tool may then leave their inputs out."""

from collections.abc import Collection, Iterator
from contextlib import suppress

from msgspec.structs import replace

from raftimpl.core import types as core
from raftimpl.core.checks import leads
from raftimpl.core.raft import Raft
from raftimpl.description.quorums import trial_rules
from raftimpl.description.trial import ELECTION, TrialRun
from raftimpl.features import REFUSING_RULES, Feature

WORK = (*ELECTION, core.ClientRequest(b"trial"), core.HeartbeatTimeout(), core.HeartbeatTimeout())


def serves(feature: Feature, raft: Raft, state: core.ServerState) -> bool:
    """Return whether a server does anything but refuse a feature. Raises any error of the rules."""
    if feature is Feature.POSTPONED_WRITES:
        disk = replace(core.durable(state), log=state.log.up_to(state.log.last_index - 1))
        return bool(state.log.entries) and raft.may_write_last(disk, state)
    steps = (raft.step(state, request) for request in requests_for(feature, raft, state))
    # Elections and requests at followers have other effects too, so only the messages of these features count.
    if kind := {Feature.PRE_VOTE: core.RequestPreVote, Feature.FORWARDING: core.ClientMessage}.get(feature):
        return any(isinstance(getattr(output, "message", None), kind) for step in steps for output in step.outputs)  # type: ignore[arg-type]
    return any(after != state or outputs not in ((), (core.RefuseNoLeader(),)) for after, outputs in steps)


def requests_for(feature: Feature, raft: Raft, state: core.ServerState) -> list[core.Input]:
    """Return the inputs with which a driver would ask a server for a feature."""
    members = raft.configuration(state)
    new = 1 + max(members.members | members.removed)

    def changes(*wanted: core.Change | core.JointChange) -> list[core.Input]:
        return [core.ClientRequest(None, change) for change in wanted if leads(state)]  # others only forward them

    learner = changes(core.Change(new, core.Membership.LEARNER))
    joint = changes(core.JointChange(added=frozenset({new}), removed=frozenset({state.id})))
    removals = (core.Change(server, core.Membership.REMOVED) for server in members.members)
    requests: dict[Feature, list[core.Input]] = {
        Feature.READS: [core.ReadRequest(1)],
        Feature.SNAPSHOTS: [core.Compact(state.commit_index, b"")] if state.commit_index else [],
        Feature.CHANGES: [*changes(core.Change(new, core.Membership.VOTER), *removals), *learner, *joint],
        Feature.LEARNERS: learner,
        Feature.JOINT_CONSENSUS: joint,
        Feature.TRANSFERS: [core.TransferLeadership(voter) for voter in members.voters],
        Feature.FORWARDING: [] if leads(state) else [core.ClientRequest(b"trial"), core.ReadRequest(1)],
        Feature.PRE_VOTE: [core.ElectionTimeout()] if raft.pre_vote else [],
        Feature.CHECK_QUORUM: [core.CheckQuorum()],
    }
    return requests[feature]


def served_in_trial(rules: type[Raft], features: Collection[Feature]) -> Iterator[Feature]:
    """Yield those of the features that some server does not refuse while three servers elect a leader and write."""
    served: set[Feature] = set()
    for pre_vote in (False, True) if features else ():
        with suppress(Exception):  # the tool reports what is wrong with the rules
            raft = trial_rules(rules, 3, {"pre_vote": pre_vote, "spares": 1})
            run = TrialRun(raft)
            for state in dict.fromkeys([*run.servers, *(step.state for step in run.give(0, WORK))]):
                served.update([feature for feature in {*features} - served if serves(feature, raft, state)])
    return (feature for feature in Feature if feature in served)


def unserved_in_trial(rules: type[Raft]) -> frozenset[Feature]:
    """Return the features that a working cluster refuses. Reads also count if its leader never answers one."""
    with suppress(Exception):
        run = TrialRun(trial_rules(rules, 3, {}))
        if any([leads(step.state) and step.state.commit_index > 1 for step in run.give(0, WORK)]):  # noqa: C419
            steps = run.give(0, (core.ReadRequest(1), *[core.HeartbeatTimeout()] * 3))
            unanswered = () if any(core.ReadReady(1) in step.outputs for step in steps) else [Feature.READS]
            return frozenset({*Feature} - {*served_in_trial(rules, Feature)} | {*unanswered})
    return frozenset()


def still_served_text(title: str, feature: Feature) -> str:
    return (
        f"{title} omits {feature}, but still serves that feature: refuse it in {REFUSING_RULES[feature]}, or leave "
        "that rule to raftimpl.design.Design as the base class"
    )
