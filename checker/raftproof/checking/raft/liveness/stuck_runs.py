"""Explains a run that makes no progress: the steps before its loop, the loop, and the changed rules involved.

A stuck run need not repeat a state, because terms can grow and timeouts can be random. So the steps are grouped into
episodes. An *episode* is a timeout or a request, with all the messages that follow from it. Episodes are compared only
by who sends which type of message to whom, regardless of terms and indexes.
"""

from collections import Counter, defaultdict, deque
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from functools import cache
from itertools import chain, groupby
from typing import NamedTuple

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftimpl.timed_design import TimedState, TimePassed, TimerExpired, timers_in
from raftproof.checking.raft.liveness.changed_rules import (
    LABELS,
    ChangedRules,
    RuleEffect,
    comparisons,
    output_texts,
)
from raftproof.common.wording import counted, listed, span
from raftproof.model import Deliver

MAX_SUMMARIES = 8
MAX_SHOWN_EPISODES = 4
MAX_SHOWN_STEPS = 9
MAX_SHOWN_ENTRIES = 5

ENDLESS_STEPS = 200
"""The number of steps from which an episode counts as an endless exchange of messages."""


class TakenStep(NamedTuple):
    """A step of one server in a run."""

    before: core.ServerState
    input: core.Input
    result: core.Step
    lost: frozenset[int] = frozenset()
    """The receivers that the step's messages do not reach."""


Episode = list[TakenStep]


class Ending(NamedTuple):
    """The part of a run that is shown step by step: a title, and episodes with a prefix for each."""

    start: int
    """The number of episodes before the repeating end of the stuck run begins."""
    title: str
    episodes: list[tuple[str, Episode]]


def explain_stuck_run(
    steps: Sequence[TakenStep],
    rules: Raft,
    standard: Raft,
    *,
    is_random: bool = True,
    recovers: Callable[[Raft], bool] | None = None,
) -> list[str]:
    """Return the lines that explain a stuck run. They are indented, but not wrapped.

    Args:
        steps: The steps of all servers, in the order of their execution.
        rules: The rules that took the steps.
        standard: The unchanged rules for the same cluster.
        is_random: Whether timeouts come in a random order. Otherwise the loop is expected to have a fixed period.
        recovers: Returns whether other rules recover from the run's first state. It tells the harmful change apart from
            harmless changes that also affect the run.
    """
    explainer = RunExplainer(comparison_for(rules, standard, recovers))
    episodes = [episode for episode in split_into_episodes(steps) if not explainer.is_idle(episode)]
    if not episodes:
        return ["Nothing happens: no server has an election timeout or sends a message."]
    find_loop = recurring_episodes if is_random else periodic_episodes
    ending = endless_exchange(episodes) or find_loop(episodes) or explainer.last_episode(episodes)
    shown = [step for _, episode in ending.episodes for step in episode]
    lines = ["The stuck run begins like this:"] if ending.start else []
    lines += explainer.beginning_lines(episodes[: ending.start], shown)
    lines.append(ending.title)
    for prefix, episode in ending.episodes:
        lines += explainer.episode_lines(prefix, episode)
    lines.append("When the checker stops the run:")
    lines += state_lines(step.result.state for step in steps)
    return [*lines, *explainer.rule_lines([*shown, *reversed(steps)], recovers)]


def comparison_for(rules: Raft, standard: Raft, recovers: Callable[[Raft], bool] | None) -> ChangedRules:
    """Compare the rules with the nearest of their designs that recovers, or else with the standard rules."""
    *designs, raft = comparisons(rules, standard)
    return next((changed for changed in designs if recovers and recovers(changed.without(changed.names))), raft)


# Finding the loop


def split_into_episodes(steps: Iterable[TakenStep]) -> list[Episode]:
    """Group steps by the timeout or request that causes them. Episodes may overlap in time."""
    episodes: list[Episode] = []
    in_flight: dict[tuple[int, core.Send], deque[Episode]] = defaultdict(deque)
    for step in steps:
        input = step.input
        causes = isinstance(input, core.Receive) and in_flight[input.sender, core.Send(step.before.id, input.message)]
        episode = causes.popleft() if causes else []
        if not episode:
            episodes.append(episode)
        episode.append(step)
        for send in sends_in(step):
            if send.to not in step.lost:
                in_flight[step.before.id, send].append(episode)
    return episodes


def sends_in(step: TakenStep) -> list[core.Send]:
    return [output for output in step.result.outputs if isinstance(output, core.Send)]


def is_refusal(message: core.Message) -> bool:
    return not getattr(message, "success", getattr(message, "vote_granted", True))


def step_pattern(step: TakenStep) -> Hashable:
    before, input, (after, _), _ = step
    cause = (input.sender, type(input.message)) if isinstance(input, core.Receive) else type(input)
    sent = frozenset((send.to, type(send.message), is_refusal(send.message)) for send in sends_in(step))
    grows = (after.current_term > before.current_term, after.log != before.log)
    return before.id, cause, getattr(input, "change", None), after.role, sent, grows


def message_pattern(episode: Episode) -> Hashable:
    return frozenset(map(step_pattern, episode))


def periodic_episodes(episodes: Sequence[Episode]) -> Ending | None:
    """Return the shortest sequence of episodes whose repetitions cover the longest suffix of the run, or None."""
    patterns = [message_pattern(episode) for episode in episodes]
    loops = []
    for period in range(1, len(patterns) // 2 + 1):
        start = len(patterns) - period
        while start and patterns[start - 1] == patterns[start - 1 + period]:
            start -= 1
        if len(patterns) - start >= 2 * period:
            loops.append((start, period))
    if not loops:
        return None
    start, period = min(loops)
    first, second = episodes[start : start + period], episodes[start + period : start + 2 * period]
    growth = highest_term(second) - highest_term(first)
    if first != second and len(patterns) - start >= 3 * period:
        start += period  # the first pass can still differ from the later ones in details that patterns ignore
    terms = f", and the term grows by {growth} each time" if growth > 0 else ""
    title = f"This loop repeats ({(len(patterns) - start) // period} times in this run){terms}:"
    return Ending(start, title, [("", episode) for episode in episodes[start : start + period]])


def recurring_episodes(episodes: Sequence[Episode]) -> Ending | None:
    """Return examples of the episodes that still recur in the second half of the run."""
    patterns = [message_pattern(episode) for episode in episodes]
    counts = Counter(patterns)
    late: dict[Hashable, int] = {}
    for position in range(len(patterns) // 2, len(patterns)):
        if counts[patterns[position]] > 1:
            late.setdefault(patterns[position], position)
    if not late:
        return None
    # Frequent heartbeats must not crowd out elections, so the types of input take turns.
    ranks = {}
    seen: Counter[Hashable] = Counter()
    for pattern in sorted(late, key=lambda pattern: -counts[pattern]):
        first = episodes[late[pattern]][0]
        keys = ((first.before.id, type(first.input)), type(first.input))
        ranks[late[pattern]] = [seen[key] for key in keys]
        seen.update(keys)
    shown = sorted(sorted(ranks, key=ranks.__getitem__)[:MAX_SHOWN_EPISODES])
    start = min(map(patterns.index, late))
    low, high = highest_term(episodes[: start + 1]), highest_term(episodes)
    terms = f", while the term grows from {low} to {high}" if high > low else ""
    omitted = f" ({len(shown)} of {len(late)} patterns are shown)" if len(late) > len(shown) else ""
    examples = [(f"{counts[patterns[position]]:,} times: ", episodes[position]) for position in shown]
    return Ending(start, f"This repeats{terms}{omitted}:", examples)


def endless_exchange(episodes: Sequence[Episode]) -> Ending | None:
    """Return the steps that recur within one episode, if its messages never stop."""
    for position, episode in enumerate(episodes):
        if len(episode) >= ENDLESS_STEPS:
            late = set(map(step_pattern, episode[len(episode) // 2 :]))
            start = max(index for index, step in enumerate(episode) if not index or step_pattern(step) not in late)
            examples: dict[Hashable, TakenStep] = {}
            for step in episode[start + 1 :]:
                examples.setdefault(step_pattern(step), step)
            title = f"This exchange repeats without any timeout ({len(episode):,} steps in this run):"
            return Ending(position + 1, title, [("", list(examples.values()))])
    return None


def highest_term(episodes: Iterable[Episode]) -> int:
    return max(step.result.state.current_term for step in chain(*episodes))


# Describing the run


class RunExplainer:
    """Describes the parts of a run that depend on how its steps differ from Raft's."""

    def __init__(self, changed: ChangedRules) -> None:
        self._changed = changed
        self._effect = cache(self._find_effect)

    def _find_effect(self, step: TakenStep) -> RuleEffect | None:
        if not self._changed.knows(step.input):
            return None
        return self._changed.effect_on(lambda rules: rules.step(step.before, step.input))

    def is_idle(self, episode: Episode) -> bool:
        """Return whether an episode is only the heartbeat timeout of a non-leader, or only makes timers older."""
        step = episode[0]
        if isinstance(step.input, TimePassed):
            return not step.result.outputs and LABELS.value(step.result.state) == LABELS.value(step.before)
        is_unused = isinstance(step.input, core.HeartbeatTimeout) and step.before.role is not core.Role.LEADER
        return is_unused and step.result == core.Step(step.before)

    def last_episode(self, episodes: Sequence[Episode]) -> Ending:
        """Return the end of a run without a loop. Of several final requests, prefer one that the changes affect."""
        _, final = next(groupby(reversed(range(len(episodes))), lambda position: type(episodes[position][0].input)))
        position = max(final, key=lambda position: any(map(self._effect, episodes[position])))
        return Ending(position, "The run ends without a loop, after these steps:", [("", episodes[position])])

    def beginning_lines(self, episodes: Sequence[Episode], loop: Iterable[TakenStep]) -> list[str]:
        """Summarise the way into the loop. If no change affects the loop, show the last affected episode in full."""
        affected = [position for position, episode in enumerate(episodes) if any(map(self._effect, episode))]
        if not affected or any(map(self._effect, loop)):
            return summary_lines(episodes)
        last = affected[-1]
        details = self.episode_lines("", episodes[last])
        return [*summary_lines(episodes[:last]), *details, *summary_lines(episodes[last + 1 :])]

    def episode_lines(self, prefix: str, episode: Episode) -> Iterator[str]:
        """Yield the steps of an episode. A long episode keeps its first step, changed steps and refusals."""

        def importance(position: int) -> tuple[bool, ...]:
            step = episode[position]
            before, _, (after, outputs), _ = step
            is_turn = before.role is not after.role or is_refused(step) or bool(own_field_texts(before, after))
            return position == 0, bool(self._effect(step)), is_turn, bool(outputs)

        shown = sorted(sorted(range(len(episode)), key=importance, reverse=True)[:MAX_SHOWN_STEPS])
        for position in shown:
            effect = self._effect(episode[position])
            mark = f" [caused by the change to {', '.join(effect.names)}]" if effect else ""
            step = episode[position]
            text = step_text(step)
            if effect and effect.actual.startswith("raises"):
                text = f"s{step.before.id} {input_text(step.input)}: it {effect.actual}"
            yield f"{'    - ' if position else '  - ' + prefix}{text}{mark}"
        if len(episode) > len(shown):
            yield f"    - (not shown: {counted(len(episode) - len(shown), 'other step')})"

    def rule_lines(self, steps: Iterable[TakenStep], recovers: Callable[[Raft], bool] | None) -> Iterator[str]:
        """Yield each changed rule that affects the steps, with the first of these steps as an example."""
        examples: dict[tuple[str, ...], tuple[TakenStep, RuleEffect]] = {}
        for step in steps:
            if effect := self._effect(step):
                examples.setdefault(effect.names, (step, effect))
        if self._changed.names and not examples:
            standard = self._changed.design or "Raft"
            yield f"In this run, each server reacts to its inputs exactly as it would in {standard}."
        harmful = [names for names in examples if recovers and recovers(self._changed.without(names))]
        for names in harmful or examples:
            step, effect = examples[names]
            occasion = f"When s{step.before.id} ({role_text(step.before)}) {input_text(step.input)}"
            yield from self._changed.describe_effect(effect, occasion)
            if harmful:
                yield f"  With the original {listed(names)}, the cluster recovers from the same state."


def summary_lines(episodes: Sequence[Episode]) -> list[str]:
    """Return one line for each episode, without the middle of a long list."""
    lines = []
    for text, same in groupby(map(summary_text, episodes)):
        times = len(list(same))
        lines.append(f"  - {text}" + (f" ({times} times)" if times > 1 else ""))
    if len(lines) > MAX_SUMMARIES + 1:
        lines[MAX_SUMMARIES // 2 : -MAX_SUMMARIES // 2] = [f"  - ({len(lines) - MAX_SUMMARIES} more)"]
    return lines


def summary_text(episode: Episode) -> str:
    """Return the input of an episode, its effect on the servers that lead or campaign, and on any own fields."""
    changes: dict[int, list[str]] = defaultdict(list)
    for before, _, (after, _), _ in episode:
        if {before.role, after.role} != {core.Role.FOLLOWER}:
            changes[before.id] += change_texts(before, after)
        changes[before.id] += own_field_texts(before, after)
    effects = [f"s{pid} {listed(texts)}" for pid, texts in changes.items() if texts]
    cause = f"s{episode[0].before.id} {input_text(episode[0].input)}"
    return f"{cause}: {'; '.join(effects)}" if effects and len(episode) < ENDLESS_STEPS else cause


def step_text(step: TakenStep) -> str:
    """Return a step in words. The fields of a message are shown only where it is sent."""
    before, input, (after, outputs), lost = step
    visible = [output for output in outputs if not isinstance(output, core.ResetElectionTimer | core.Apply)]
    effects = [*timer_texts(before, input, after), *change_texts(before, after), *own_field_texts(before, after)]
    effects += output_texts(visible, lost)
    if not isinstance(input, core.Receive):
        effect = listed(effects) or f"stays {after.role.value} and sends nothing"
        return f"s{before.id} {input_text(input)}: it {effect}"
    message = f"{type(input.message).__name__} from s{input.sender}"
    if is_refused(step):
        reason = refusal_reason(before, input)
        effects += [] if sends_in(step) else ["does not answer"]
        return f"s{before.id} refuses {message}{f' ({reason})' if reason else ''}: it {listed(effects)}"
    return f"s{before.id} receives {message}: " + (
        f"it {listed(effects) or 'sends nothing'}" if effects or after != before else "nothing changes"
    )


def is_refused(step: TakenStep) -> bool:
    """Return whether a step receives a request for a vote or for replication, and sends no positive response."""
    requests = core.VoteRequest | core.AppendEntries | core.InstallSnapshot
    if not (isinstance(step.input, core.Receive) and isinstance(step.input.message, requests)):
        return False
    after = step.result.state
    has_accepted = after.log != step.before.log or step.before.voted_for != after.voted_for == step.input.sender
    responses = core.VoteResponse | core.AppendEntriesResponse
    answers = [send.message for send in sends_in(step) if isinstance(send.message, responses)]
    return all(map(is_refusal, answers)) and not has_accepted


def refusal_reason(server: core.ServerState, input: core.Receive) -> str | None:
    """Return the reason for which Raft refuses a request, or None if Raft has no reason."""
    message, log = input.message, server.log
    if message.term < server.current_term:
        return f"it is already in term {server.current_term}"
    if isinstance(message, core.VoteRequest):
        if input.hears_leader and not getattr(message, "is_transfer", False):
            return "it has recently heard from a leader"
        if (message.last_log_term, message.last_log_index) < (log.last_term, log.last_index):
            return "its own log is more up-to-date"
        has_voted = message.term == server.current_term and server.voted_for not in (None, input.sender)
        if has_voted and isinstance(message, core.RequestVote):
            return f"it has voted for s{server.voted_for}"
    if isinstance(message, core.AppendEntries):
        index, term = message.prev_log_index, message.prev_log_term
        if index >= log.first_index and not log.has_entry(index, term):
            return f"it lacks entry {index} of term {term}"
    return None


def change_texts(before: core.ServerState, after: core.ServerState) -> list[str]:
    texts = []
    if before.role is not after.role:
        texts.append(f"becomes {role_text(after)}")
    elif before.current_term != after.current_term:
        texts.append(f"enters term {after.current_term}")
    for verb, old, new in (
        ("appends", before.log.last_index, after.log.last_index),
        ("commits", before.commit_index, after.commit_index),
    ):
        if new > old:
            texts.append(f"{verb} {'entry' if new == old + 1 else 'entries'} {span(old + 1, new)}")
    return texts


def own_field_texts(before: core.ServerState, after: core.ServerState) -> list[str]:
    """Return the changes of a design's own fields, other than its timers."""
    old, new = LABELS.own_fields(before), LABELS.own_fields(after)
    if isinstance(after, TimedState):
        del new["timers"]
    return [f"sets {name} to {text}" for name, text in new.items() if text != old.get(name)]


def timer_texts(before: core.ServerState, input: object, after: core.ServerState) -> Iterator[str]:
    """Yield the timers that end in a step, and those that start without an output that says so."""
    old, new = ({LABELS.value(timer): timer for timer in timers_in(state)} for state in (before, after))
    expired = LABELS.value(input) if isinstance(input, TimerExpired) else None
    ending = "sees its timer {} end" if isinstance(input, TimePassed) else "stops its timer {}"
    yield from (ending.format(name) for name in old if name not in new and name != expired)
    yield from (f"starts its timer {name}" for name, timer in new.items() if timer.age == 0 and timer != old.get(name))


def input_text(input: core.Input) -> str:
    return LABELS.input(Deliver(input.sender, input.message) if isinstance(input, core.Receive) else input)


def role_text(server: core.ServerState) -> str:
    return f"{server.role.value} in term {server.current_term}"


def state_lines(states: Iterable[core.ServerState]) -> list[str]:
    """Return a line for the last of each server's states."""
    final = {state.id: state for state in states}
    return [f"  s{pid} is {state_text(final[pid])}" for pid in sorted(final)]


def state_text(server: core.ServerState) -> str:
    log = server.log
    is_short = log.last_index <= MAX_SHOWN_ENTRIES
    entries = LABELS.value(log) if is_short else f"up to entry {log.last_index} of term {log.last_term}"
    own = "".join(f", {name} {text}" for name, text in LABELS.own_fields(server).items())
    return f"{role_text(server)}, commit index {server.commit_index}, log {entries}{own}"
