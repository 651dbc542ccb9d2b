"""The step lemmas which ensure that messages pass the filter in the receiver's driver."""

from raftimpl.core import types as core
from raftproof.proving.interpreter.terms import Term, all_of, any_of, if_else, implies
from raftproof.proving.liveness.step_lemmas.base import Id, has_only_current_reads, safeguard, step_lemma
from raftproof.proving.liveness.views import MAX_COUNTER, Append, MessageView, StepView


def has_small_numbers(step: StepView) -> Term:
    """Return whether all terms, indexes and read rounds in a step's initial state and input are within their limits."""
    given = step.input
    is_small = all_of(
        given.is_plausible, given.term < MAX_COUNTER, implies(given.is_a(Append), given.end < MAX_COUNTER)
    )
    return all_of(
        step.before.has_small_counters, has_only_current_reads(step.before), implies(given.is_a(core.Message), is_small)
    )


@safeguard
@step_lemma(messages=core.LogMessage)
def sends_no_future_round(step: StepView, message: MessageView, to: Id) -> Term:
    """A message names only a read round that the leader of its term has started. That leader's driver refuses a
    response to a later round."""
    is_own = any_of(*(message.read_round <= state.read_round for state in (step.before, step.after)))
    is_heard = message.read_round <= if_else(step.is_from_leader, step.input.read_round, 0)
    return if_else(message.is_a(Append), is_own, is_heard)


@safeguard
@step_lemma(messages=core.ReadIndexResponse)
def sends_no_future_read_index(step: StepView, message: MessageView, to: Id) -> Term:
    """Each read index is in the leader's log, because a driver drops further responses to a read that has its index."""
    return implies(has_only_current_reads(step.before), message.read_index <= step.after.last_index)


@step_lemma(messages=core.Message)
def sends_plausible_numbers(step: StepView, message: MessageView, to: Id) -> Term:
    """Each number in a message is from 0 to 2^50. The receiver's driver may refuse any other message."""
    return implies(has_small_numbers(step), message.is_plausible)
