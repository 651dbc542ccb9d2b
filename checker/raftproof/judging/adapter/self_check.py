"""Test the adapter itself before judging its library, using short scripts that detect common adapter mistakes.

A mistake in an adapter can hide the library's bugs. For example, if a simulated crash keeps the server's memory, a
library that never writes to disk would pass all other tests.

Two faults would make other questions fail for the wrong reason. The self-check then skips those questions, and reports
the fault itself, with its likely cause:

- The library is nondeterministic: the last run of each question is repeated in the same process, and a step differs.
- The exchange of messages is endless: the servers still answer each other after 500 deliveries without a timer. Some
  correct libraries poll in this way, so this fails only if the exchange grows, disturbs another question, or keeps the
  kit from measuring the timers.
"""

from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass, replace
from functools import partial
from typing import Literal, NamedTuple

from raftproof.judging.adapter.cluster import AdapterCluster
from raftproof.judging.adapter.protocol import Adapter, ClusterSetup
from raftproof.judging.adapter.replay import Schedule
from raftproof.judging.adapter.reproductions.saved_schedules import describe_run
from raftproof.judging.adapter.self_check_diagnoses import FOLLOWED_MESSAGES
from raftproof.judging.adapter.self_check_scripts import FAILURES, NotApplicableError, QuestionScripts
from raftproof.judging.adapter.wrappers import contract_of
from raftproof.oracle.errors import InconclusiveError, NoResponseError
from raftspec import properties


class Question(NamedTuple):
    """One test of the adapter, which the report shows as a question: "Does a restart keep term, vote and log?".

    `script` runs the test, and `advice` tells the user how to fix the adapter if it fails.
    """

    script: Callable[[QuestionScripts], object]
    text: str
    advice: str


WITHOUT_DISK = (
    """If the library has no disk, set unsupported = {"crash": "the library has no disk"}, and omit "crash_after\""""
)

LOST_WRITE = properties.ACKNOWLEDGED_WRITES_ARE_NEVER_LOST.name

LOST_WRITE_ADVICE = (
    "acknowledge a write only if its client is told that it is committed. If your adapter does so, then the library "
    "has a bug, and the whole suite of `raftproof judge adapter` shows its cause"
)
"""The advice for any self-check test that ends with a lost write, for which the test's own advice would mislead."""

DESIGN_ADVICE = "look for the cause in the design's rules, with the whole suite or with `raftproof check --rules`"

DIAGNOSES = (
    Question(
        QuestionScripts.deterministic,
        "Do the same requests give the same steps?",
        "derive all random numbers from the run's seed, replace clocks and threads, and never let a set decide "
        "the order of messages",
    ),
    Question(
        QuestionScripts.comes_to_rest,
        "Does every exchange of messages end?",
        "let the clock advance a little at each delivery, and hold back a request that polls until it has an answer",
    ),
)
"""The questions about faults that make other questions fail. They come last, because they use the others' runs."""

NEED_TIME = (
    QuestionScripts.one_timer,
    QuestionScripts.heartbeat,
    QuestionScripts.new_leader,
    QuestionScripts.truncation,
    QuestionScripts.clock,
)
"""The tests that an endless exchange of messages can make fail, even if it causes neither a stall nor a backlog."""

QUESTIONS = (
    Question(
        QuestionScripts.begin_again,
        "Does begin start an empty cluster each time?",
        "delete all servers, disks and messages; count indexes from the end of the library's bootstrap",
    ),
    Question(
        QuestionScripts.one_timer,
        "Does a timeout fire only its own timer, once?",
        "advance the clock only to the deadline of that timer; if the library owns its timers, implement only tick",
    ),
    Question(
        QuestionScripts.committed,
        "Does a cluster without faults commit an entry?",
        "let the server finish all its work in each request; then report its state, its log and all messages",
    ),
    Question(
        QuestionScripts.data,
        "Do different values have different data?",
        "report the proposed value, or a command that contains it, as the data of the entry",
    ),
    Question(
        QuestionScripts.heartbeat,
        "Does heartbeat reach all followers?",
        "advance the leader's clock by a whole heartbeat interval; if a failure detector replaces the heartbeats, "
        "send its pings as messages of the type Other",
    ),
    Question(
        QuestionScripts.new_leader,
        "Does timeout work after a server has heard a leader?",
        "run the whole suite, which shows why a majority elects no leader, and then make sure that timeout "
        "advances the server's clock until its election timeout and the leader's lease have expired",
    ),
    Question(
        QuestionScripts.pre_vote,
        "Does a granted pre-vote carry the term of its request?",
        "report a granted PreVoteResponse with the term of the PreVote that it answers, not with the voter's own term",
    ),
    Question(
        QuestionScripts.truncation,
        "Are overwritten entries reported?",
        "compare the whole log with the last reported one: keep is the length of their common prefix",
    ),
    Question(
        QuestionScripts.wrong_role,
        "Is a request for another role harmless?",
        'respond to a refusal such as "not leader" with "steps": [], not with error or unsupported',
    ),
    Question(
        QuestionScripts.duplicate,
        "Does a repeated message arrive?",
        "keep messages after their delivery and report each receive, or declare an unordered network",
    ),
    Question(
        QuestionScripts.durable,
        "Does a restart keep term, vote and log?",
        "store all three on the server's disk, load them in restart, and connect the new server. " + WITHOUT_DISK,
    ),
    Question(
        QuestionScripts.volatile,
        "Does a crash forget the state in memory?",
        "delete the server in crash; in restart, create a new one from the disk alone. " + WITHOUT_DISK,
    ),
    Question(
        QuestionScripts.unsynced,
        "Does a crash within a step forget unsynced data?",
        "drop all writes and messages after the first K, even if K = 0; the disk must be a copy of the data",
    ),
    Question(
        QuestionScripts.pending,
        "Does a crash lose the pending writes?",
        'report "pending" and "disk"; change the disk only when a write is stored, and start from that disk alone',
    ),
    Question(
        QuestionScripts.options,
        "Does a cluster commit with each declared option value?",
        "declare only values that are valid in every combination, the default first, and reset all options in begin",
    ),
    Question(
        QuestionScripts.lagging,
        "Do committed entries wait for apply, and does apply apply them?",
        'with "lagging_apply", queue committed entries; in apply, apply the oldest one and report it as "applied"',
    ),
    Question(
        QuestionScripts.spare,
        "Does a new server wait until it is added?",
        'start each of the "spares" like a server that joins: without members, or as a non-voter',
    ),
    Question(
        QuestionScripts.clock,
        "Do ticks drive the timers as the clock declares?",
        'with "ticks", pass on each tick and leave the timers alone; derive the election timeouts from the seed. '
        "If the library lets timeouts pass on purpose, allow the duty time-out, or waive it in the design",
    ),
    *DIAGNOSES,
)


@dataclass(frozen=True)
class QuestionResult:
    """The result of one test of the self-check. `name` is the name of its method in `QuestionScripts`."""

    name: str
    question: str
    answer: Literal["yes", "no", "known", "not_asked", "not_applicable"]
    """The test's outcome. It is "known" if a bug that the baseline lists has ended the test's run."""
    reason: str = ""
    advice: str = ""
    schedule: tuple[str, ...] = ()
    """If the answer is "no", the steps of the question's last run, in words."""


def run_self_check(
    adapter: Adapter,
    setup: ClusterSetup,
    has_spares: bool,
    is_known: Callable[[Schedule], bool] | None = None,
    observe: Callable[[AdapterCluster], None] = lambda _: None,
    excused: Collection[str] = (),
) -> Iterator[QuestionResult]:
    """Test the adapter itself on a cluster of three servers, and yield the result of each test.

    A test can also fail because of a library bug that the user already knows. `is_known` recognises such a run, so that
    the adapter is not blamed. `observe` gets the last cluster of each test. `excused` names the duties that the
    library need not meet. Raises NoResponseError if the adapter stops responding.
    """
    scripts = QuestionScripts(adapter, setup.resized(3), has_spares, excused)
    for question in QUESTIONS:
        scripts.forget_run()
        result = answer_question(question, scripts, is_known)
        result = result if question in DIAGNOSES else diagnosed(result, question, scripts)
        yield about_the_design(result, question, scripts) if contract_of(adapter).is_run_by_reference else result
        if scripts.latest:
            observe(scripts.latest)


def answer_question(
    question: Question, scripts: QuestionScripts, is_known: Callable[[Schedule], bool] | None
) -> QuestionResult:
    result = partial(QuestionResult, question.script.__name__, question.text)
    try:
        question.script(scripts)
    except NoResponseError:
        raise
    except FAILURES as error:
        schedule = None if question in DIAGNOSES else scripts.violating_schedule()
        if schedule and is_known and is_known(schedule):
            return result("known", str(error))
        record = scripts.latest.record if scripts.latest else None
        loses_write = schedule and record and record.violation and record.violation.requirement == LOST_WRITE
        steps = describe_run(record) if record else ()
        return result("no", str(error), LOST_WRITE_ADVICE if loses_write else question.advice, steps)
    except InconclusiveError as error:
        return result("not_asked", str(error))
    except NotApplicableError as error:
        return result("not_applicable", str(error))
    return result("yes")


def about_the_design(result: QuestionResult, question: Question, scripts: QuestionScripts) -> QuestionResult:
    """Return a test's result if our own adapter runs the user's design, so that only the design can be at fault.

    A design may differ from what a script expects. That counts as a failure only if a property is violated.
    """
    if result.answer not in ("no", "not_asked"):
        return result
    if result.answer == "no" and (question in DIAGNOSES or scripts.violating_schedule()):
        return replace(result, advice=DESIGN_ADVICE)
    return QuestionResult(result.name, result.question, "not_applicable", f"the design differs: {result.reason}")


def diagnosed(result: QuestionResult, question: Question, scripts: QuestionScripts) -> QuestionResult:
    """Return a test's result, unless its failure is better explained by one of the DIAGNOSES."""
    has_failed = result.answer in ("no", "not_asked")
    is_flooded = scripts.latest is not None and len(scripts.latest.messages.waiting) > FOLLOWED_MESSAGES
    lacks_progress = is_flooded or scripts.stall is not None or question.script in NEED_TIME
    fault = scripts.diagnose_run(has_failed and lacks_progress)
    # Runs also differ if begin does not start an empty cluster, but then that question has the better advice.
    if has_failed and fault and question.script is not QuestionScripts.begin_again:
        return QuestionResult(result.name, result.question, "not_asked", fault)
    return result
