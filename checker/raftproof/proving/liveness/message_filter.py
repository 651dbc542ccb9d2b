"""Proves that `raftimpl.message_filter` admits the messages sent by any rules that satisfy the step lemmas.

The proof covers the same states and messages as the safety proof, provided that all numbers in a message are between 0
and MAX_MESSAGE_NUMBER (`is_plausible`). `argument.numbers` proves that the rules send only such messages.
"""

from raftimpl.core import types as core
from raftimpl.message_filter import MAX_PENDING_READS, ReadIds, admit_message
from raftproof.proving.code.assumptions import SENDER, any_input, any_state
from raftproof.proving.code.spec_state import SpecState
from raftproof.proving.code.step_theorem import SymbolicStep
from raftproof.proving.interpreter.calls import Interpreter
from raftproof.proving.interpreter.path import path
from raftproof.proving.interpreter.sequences import exists, truth
from raftproof.proving.interpreter.terms import Term, any_of
from raftproof.proving.interpreter.values import RecordValue
from raftproof.proving.liveness.step_proofs import is_plausible
from raftspec.properties import MAX_MESSAGE_NUMBER


def require_admission(seen: SymbolicStep, leads: bool, cls: type) -> None:
    """Require that the filter admits every plausible message of class `cls`.

    The receiver is a leader if `leads` is true, and a non-leader otherwise. As an exception, the filter may drop a
    response to a read that is already confirmed. A server also decodes the command of a ForwardedRequest, which the
    rules forward unchanged; the proof does not cover that.
    """
    interpreter, spec = Interpreter(), SpecState()
    state = any_state(spec, leads)
    given = seen.custom_fields.added(any_input(spec, cls))
    logical_clock = path.unknown("logical_clock")
    path.assume(is_plausible(given.message), logical_clock >= 0, logical_clock <= MAX_MESSAGE_NUMBER)
    wall_clock = path.unknown("wall_clock")  # any time, even one before 1970
    reads = RecordValue(ReadIds, {name: path.unknown(name) for name in ("_first_id", "_next_id")})
    is_superfluous: Term = False
    if cls is core.ReadIndexRequest:
        path.assume(interpreter.call(count_reads, state, SENDER) < MAX_PENDING_READS)
    if cls is core.ReadIndexResponse:
        request_id = given.message.request_id
        path.assume(truth(interpreter.call(ReadIds.has_sent, reads, request_id)))  # otherwise no client waits
        is_superfluous = exists(state.confirmed_reads, lambda read: read.request_id == request_id)
    is_admitted = truth(interpreter.call(admit_message, state, given, logical_clock, wall_clock, reads))
    path.require(f"the driver admits each {cls.__name__}", any_of(is_admitted, is_superfluous))


def count_reads(state: core.ServerState, origin: int) -> int:
    return sum(read.origin == origin for read in state.pending_reads)
