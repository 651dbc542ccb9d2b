"""The definition of a step lemma, and the step lemmas about terms, logs and membership."""

from collections.abc import Callable
from dataclasses import dataclass
from inspect import getdoc, signature
from typing import Any

from raftimpl.core import types as core
from raftproof.proving.interpreter.terms import Term, all_of, any_of, if_else, implies, negation
from raftproof.proving.liveness.views import MessageView, Number, Restart, ServerView, StepView, Write

Id = Number


@dataclass(frozen=True)
class StepLemma:
    """A formula that must hold for every step of the code, or for every state.

    `inputs` restricts the lemma to steps with inputs of these classes; None means every input except Restart. If
    `messages` is set, the lemma describes each sent message of these classes. `leads` restricts the lemma to leaders if
    it is True, and to all other servers if it is False.
    """

    formula: Callable[..., Term]
    inputs: Any = None
    leads: bool | None = None
    messages: Any = None

    @property
    def text(self) -> str:
        return (getdoc(self.formula) or "").partition("\n\n")[0].replace("\n", " ")

    @property
    def is_about_state(self) -> bool:
        return "step" not in signature(self.formula).parameters

    @property
    def variables(self) -> list[str]:
        """The names of the further parameters."""
        return [name for name in signature(self.formula).parameters if name not in ("step", "state", "message", "to")]


STEP_LEMMAS: list[StepLemma] = []


SAFEGUARDS: list[StepLemma] = []
"""The step lemmas that no proof uses. They refute rules that get stuck in a situation that the assumptions exclude."""


def safeguard(lemma: StepLemma) -> StepLemma:
    SAFEGUARDS.append(lemma)
    return lemma


def step_lemma(
    inputs: Any = None, leads: bool | None = None, messages: Any = None
) -> Callable[[Callable[..., Term]], StepLemma]:
    def add(formula: Callable[..., Term]) -> StepLemma:
        STEP_LEMMAS.append(StepLemma(formula, inputs, leads, messages))
        return STEP_LEMMAS[-1]

    return add


# States


@step_lemma()
def log_is_well_formed(state: ServerView, index: Number) -> Term:
    """Only committed entries are compacted, and no entry is of a future term."""
    is_compacted = all_of(index >= 1, index <= state.last_index, state.term_at(index) == 0)
    return all_of(
        state.term >= 0,
        state.commit_index >= 0,
        state.commit_index <= state.last_index,
        state.last_change <= state.last_index,
        state.term_at(index) <= state.term,
        implies(index > state.last_index, state.term_at(index) == 0),
        implies(state.commit_index >= 1, state.term_at(state.commit_index) >= 1),
        implies(is_compacted, index <= state.commit_index),
        any_of(state.is_follower, state.campaigns, state.leads),
    )


@step_lemma(leads=True)
def leader_is_well_formed(state: ServerView, peer: Id) -> Term:
    """A leader's last entry is of its term, and next_index follows match_index."""
    match = state.match_index(peer)
    is_in_log = all_of(match >= 0, match < state.next_index(peer), state.next_index(peer) <= state.last_index + 1)
    is_own = all_of(state.last_index >= 1, state.term >= 1, state.last_term == state.term)
    return all_of(is_own, implies(state.is_peer(peer), is_in_log))


def has_only_current_reads(state: ServerView) -> Term:
    return negation(all_of(state.leads, state.has_future_read))


# Terms and roles


def is_fresh(state: ServerView, other: Id) -> Term:
    return all_of(state.is_follower, negation(state.follows(other)))


@step_lemma(Restart)
def restarts_as_follower(step: StepView, peer: Id) -> Term:
    """A server restarts as a follower of its term, without a leader."""
    return all_of(is_fresh(step.after, peer), step.after.term == step.before.term)


@step_lemma()
def adopts_newer_term(step: StepView) -> Term:
    """A server adopts a newer term, unless it hears a leader and ignores a candidate."""
    return step.after.term >= step.latest_term


@step_lemma()
def advances_for_a_reason(step: StepView) -> Term:
    """A server campaigns only at a timeout, for a transfer, or as a learner that refuses a log. Only votes elect it."""
    before, after = step.before, step.after
    keeps_role = all_of(after.role == before.role, after.term == before.term)
    return any_of(step.may_advance, all_of(after.term == step.latest_term, any_of(after.is_follower, keeps_role)))


@step_lemma()
def campaigns_once_a_term(step: StepView) -> Term:
    """Only a new term makes a server a candidate, and only a candidate wins its term."""
    before, after = step.before, step.after
    is_as_before = all_of(
        implies(after.is_candidate, before.is_candidate),
        implies(after.leads, any_of(before.leads, before.is_candidate)),
    )
    return implies(after.term == before.term, is_as_before)


@step_lemma(messages=core.Message)
def tells_its_term(step: StepView, message: MessageView, to: Id) -> Term:
    """A message has the term of its sender."""
    return message.term == step.after.term


@step_lemma(leads=False)
def keeps_the_timer(step: StepView) -> Term:
    """Only a leader, a campaign, a granted vote or a new term resets the election timer. Otherwise busy clients or
    refused candidates could prevent every timeout."""
    return negation(is_needless_reset(step))


def is_needless_reset(step: StepView) -> Term:
    is_unchanged = all_of(negation(step.before.leads), step.after.term == step.before.term)
    has_reason = any_of(step.input.is_a(Restart), step.is_from_leader, step.may_advance, step.grants_vote)
    return all_of(is_unchanged, negation(has_reason), step.resets_timer)


# The log and the members


@step_lemma()
def commit_index_grows(step: StepView, index: Number) -> Term:
    """The commit index never decreases, and the state machine gets each entry that it passes."""
    old, new = step.before.commit_index, step.after.commit_index
    return all_of(new >= old, implies(all_of(old < index, index <= new), step.applies(index)))


@step_lemma()
def keeps_its_entries(step: StepView, index: Number) -> Term:
    """A server keeps its entries, or compacts them, unless a leader replaces them. New ones are of its term."""
    before, after = step.before, step.after
    term = if_else(index <= before.last_index, before.term_at(index), after.term)
    is_kept = any_of(after.term_at(index) == term, after.term_at(index) == 0)
    grows = all_of(after.last_index >= before.last_index, after.last_term >= before.last_term)
    return any_of(step.is_from_leader, all_of(grows, is_kept))


@step_lemma(leads=False)
def only_leaders_append(step: StepView) -> Term:
    """Only a leader appends entries of its own."""
    is_same = any_of(step.after.leads, step.after.ends_like(step.before))
    return any_of(step.is_from_leader, all_of(is_same, negation(step.appends_change)))


def has_same_members(one: ServerView, other: ServerView, server: Id) -> Term:
    return all_of(
        one.last_change == other.last_change,
        one.is_joint == other.is_joint,
        one.has_live_quorum == other.has_live_quorum,
        one.is_voter(server) == other.is_voter(server),
        one.is_learner(server) == other.is_learner(server),
        one.is_removed(server) == other.is_removed(server),
    )


def may_follow(old: ServerView, new: ServerView, server: Id) -> Term:
    """Return whether a server only moves from learner to voter to removed. The end of joint consensus adds no voter."""
    return all_of(
        implies(old.is_removed(server), new.is_removed(server)),
        implies(old.is_voter(server), any_of(new.is_voter(server), new.is_removed(server))),
        implies(old.is_learner(server), new.lists(server)),
        implies(
            all_of(new.is_voter(server), new.is_removed(server)), all_of(old.is_voter(server), old.is_removed(server))
        ),
        implies(all_of(old.is_joint, new.is_voter(server)), old.is_voter(server)),
    )


def ends_joint(old: ServerView, new: ServerView, server: Id) -> Term:
    return all_of(
        old.is_joint,
        negation(new.is_joint),
        implies(old.has_live_quorum, new.has_live_quorum),
        implies(new.is_member(server), old.is_member(server)),
        may_follow(old, new, server),
    )


@step_lemma()
def members_move_forward(step: StepView, peer: Id) -> Term:
    """The members change only by request, or at the end of joint consensus. No removed server returns."""
    before, after = step.before, step.after
    is_requested = all_of(step.input.is_a(Write), step.input.has_change, may_follow(before, after, peer))
    is_changed = any_of(is_requested, ends_joint(before, after, peer))
    return any_of(step.is_from_leader, if_else(step.appends_change, is_changed, has_same_members(before, after, peer)))


@step_lemma(Restart)
def restarts_with_its_members(step: StepView, peer: Id) -> Term:
    """A leader that crashes before its last write loses no membership change."""
    return has_same_members(step.before, step.after, peer)


def follows_or_is_listed(state: ServerView) -> Term:
    return any_of(state.is_follower, state.lists(state.id))


def appends_while_unlisted(step: StepView) -> Term:
    has_grown = all_of(negation(step.is_from_leader), step.after.last_index > step.before.last_index)
    return all_of(negation(step.input.is_a(Restart)), has_grown, negation(step.after.lists(step.after.id)))


@step_lemma()
def unlisted_servers_only_follow(step: StepView) -> Term:
    """A server that its own configuration does not list neither campaigns nor leads."""
    is_kept = all_of(follows_or_is_listed(step.after), negation(appends_while_unlisted(step)))
    return implies(follows_or_is_listed(step.before), is_kept)
