"""Answer whether writes resume under a lasting fault: as text, as JSON and as a picture."""

import traceback
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple

from raftimpl.defaults import ELECTION_TIMEOUT_S
from raftimpl.description import Description
from raftproof.checking.engine.semantics import describe
from raftproof.checking.raft.fault_tolerance import NO_EFFECT
from raftproof.checking.raft.liveness.forecast import (
    HORIZON_TIMEOUTS,
    PERCENTILE,
    RUNS_PER_ALTERNATIVE,
    Dependence,
    FaultScenario,
    Forecast,
    Forecaster,
    OutageCause,
    UnsafeRunError,
    WriteOutcome,
)
from raftproof.checking.raft.liveness.lasting_faults import server_names
from raftproof.checking.raft.liveness.markov_chain import MAX_EXACT_SERVERS, MAX_TERM_GAP
from raftproof.checking.raft.liveness.survivors import UnfinishedError
from raftproof.checking.raft.liveness.timed_cluster import TICKS_PER_TIMEOUT
from raftproof.checking.raft.rules_loader import command_for, design_text
from raftproof.checking.report.fault_tolerance.topology import scenario_summary, topology_picture, topology_text
from raftproof.common.errors import RaftproofError
from raftproof.common.report.model import Block, Paragraph, render
from raftproof.common.report.tables import plain_table, table_text
from raftproof.common.report.wrapping import keep_verdict_on_screen
from raftproof.common.verdict import BaseResult, Conclusion
from raftproof.common.wording import counted, listed, sentence

SETTING_NAMES = {True: "with PreVote", False: "without PreVote"}

OUTCOMES: dict[WriteOutcome, str] = {
    "uninterrupted": "writes are not interrupted",
    "resumes": "writes resume after an election",
    "recurring outages": "writes stop again and again",
    "may not resume": "writes may not resume",
    "does not resume": "writes do not resume",
}

CAUSES: dict[OutageCause, str] = {
    "changed rules": "The changed rules cause the outage: the unchanged Raft recovers from the same fault.",
    "no quorum": "No server has two-way links to a quorum, so no leader can be elected or commit a write. "
    "A link or a server must be repaired.",
    "stale logs": "This is a limitation of Raft itself, known as a constrained election. Only {leaders} can reach a "
    "quorum, but too many servers in that quorum have a newer log, so they refuse to vote (section 5.4.1). Only a "
    "leader could bring the stale log up to date.",
    "pauses": "The pauses cause the outage: the same cluster recovers without them. Choose an election timeout that "
    "is well above the longest pause.",
    "disruption": "Although {leaders} can reach a quorum, servers that cannot win keep disrupting the elections or "
    "the leader. This is a limitation of Raft itself, which needs a fully connected quorum to guarantee progress.",
    "unexpected": "A fully connected quorum should recover, so this points to a bug in the rules or the timers.",
}


class SettingAnswer(NamedTuple):
    """The answer for one setting of PreVote."""

    pre_vote: bool
    forecast: Forecast
    cause: OutageCause | None
    alternatives: Sequence[Forecast]
    dependences: Sequence[Dependence] = ()
    splits_votes: bool = False
    """Whether changed rules recover only as long as no two servers time out at the same moment."""

    @property
    def differing(self) -> list[Forecast]:
        """The other starts with another outcome. If luck decides the outcome, a few runs cannot tell them apart."""
        outcome = self.forecast.outcome
        if outcome == "may not resume":
            return [other for other in self.alternatives if other.outcome == "uninterrupted"]
        return [other for other in self.alternatives if other.outcome != outcome]

    @property
    def clause(self) -> str:
        """The setting and its answer, such as "with PreVote, writes are not interrupted"."""
        return f"{SETTING_NAMES[self.pre_vote]}, {self.summary}"

    @property
    def summary(self) -> str:
        """The answer as a clause."""
        forecast = self.forecast
        if self.cause == "no quorum":
            return "writes never resume"
        if forecast.outcome == "resumes":
            return f"writes resume after {forecast.mean:.1f} election timeouts on average"
        if forecast.outcome == "does not resume":
            return f"writes do not resume within {HORIZON_TIMEOUTS} election timeouts"
        if forecast.outcome == "uninterrupted" and forecast.scenario.fault.pausing:
            return "writes continue, but may wait for a pause to end"
        return OUTCOMES[forecast.outcome]


@dataclass
class FaultAnswer(BaseResult):
    """The answer for a scenario. Some settings are missing after a `limit`, an `error` or a safety `violation`."""

    scenario: FaultScenario
    design: Description
    is_leader_given: bool = False
    """Whether the user has chosen the first leader. Otherwise the question is about any leader."""
    are_logs_given: bool = False
    """Whether the user has chosen the stale logs. Otherwise the question includes starts with stale logs."""
    settings: list[SettingAnswer] = field(default_factory=list)
    connected_quorum: Sequence[int] | None = None
    possible_leaders: Sequence[int] | None = None
    limit: str | None = None
    error: str | None = None
    violation: str | None = None
    is_unsafe_with_pre_vote: bool = False
    """Whether the run that shows the `violation` has used PreVote."""
    differs_from_raft: bool = False

    @property
    def conclusion(self) -> Conclusion:
        claim = self._claim(self.is_leader_given, self.are_logs_given)
        forecasts = [setting.forecast for setting in self.settings]
        if self.error or self.violation or not all(forecast.recovers for forecast in forecasts):
            return Conclusion(claim, "violated")
        is_exact = all(forecast.exact_mean for forecast in forecasts)
        conclusion = Conclusion(claim, "holds" if is_exact else "not violated")
        if not (self.design.is_standard or self.differs_from_raft):
            conclusion = Conclusion(claim, "vacuous")
        if self.limit:
            return conclusion.with_open(f"the answer is not complete ({self.limit})")
        if self.splits_votes:
            return conclusion.with_open("writes may not resume if servers time out at the same moment")
        if conditions := list(conditions_of(self._failing_starts, self.scenario)):
            conclusion = replace(conclusion, partial_claim=self._claim(names_leader=True, names_logs=True))
            return conclusion.with_open(*(f"writes may not resume if {condition}" for condition in conditions))
        return conclusion

    @property
    def splits_votes(self) -> bool:
        return any(setting.splits_votes for setting in self.settings)

    def _claim(self, names_leader: bool, names_logs: bool) -> str:
        start = [f"s{self.scenario.leader} leads"] if names_leader else []
        start += [stale_text(self.scenario.stale)] if names_logs else []
        claim = "writes continue or resume under the fault"
        return f"{claim}, which begins while {listed(start)}" if start else claim

    @property
    def _failing_starts(self) -> list[FaultScenario]:
        """The scenarios (first leader and stale logs) within the user's question in which the fault stops writes."""
        failing = [other.scenario for setting in self.settings for other in setting.alternatives if not other.recovers]
        return [start for start in dict.fromkeys(failing) if self.asks_about(start)]

    def asks_about(self, start: FaultScenario) -> bool:
        """Return whether the user's question includes a scenario with another first leader or other stale logs."""
        fits_leader = start.leader == self.scenario.leader or not self.is_leader_given
        fits_logs = start.stale == self.scenario.stale or not self.are_logs_given
        return start.fault == self.scenario.fault and fits_leader and fits_logs


def find_answer(
    answer: FaultAnswer,
    pre_votes: Sequence[bool],
    runs: int | None,
    poll: Callable[[], None],
    announce: Callable[[str], None],
) -> None:
    """Fill in an empty answer: predict its scenario for each setting of PreVote.

    `poll` raises UnfinishedError when the time is up. `announce` gets each finished answer before the next one begins.
    """
    scenario = answer.scenario
    design = answer.design
    try:
        for pre_vote in pre_votes:
            if answer.settings:
                announce(answer.settings[-1].clause)
            forecaster = Forecaster(design.rules, scenario.servers, pre_vote, poll)
            answer.connected_quorum = forecaster.connected_quorum(scenario)
            answer.possible_leaders = forecaster.possible_leaders(scenario)
            forecast = forecaster.predict(scenario, runs)
            cause = None if forecast.recovers else forecaster.find_cause(forecast)
            alternatives = forecaster.try_alternatives(forecast)
            covered = [other for other in alternatives if answer.asks_about(other.scenario)]
            # No extension can make up for a missing quorum.
            dependences = [] if cause == "no quorum" else forecaster.find_dependences(forecast, covered)
            needs_trial = not answer.design.is_standard and forecast.recovers
            splits_votes = needs_trial and not forecaster.recovers_from_split_votes(scenario)
            answer.settings.append(SettingAnswer(pre_vote, forecast, cause, alternatives, dependences, splits_votes))
            answer.differs_from_raft |= forecaster.differs_from_raft
    except UnsafeRunError as violation:
        conditions = conditions_of([forecaster.latest_scenario or scenario], scenario)
        answer.violation = ", if ".join([f"{violation} ({SETTING_NAMES[pre_vote]})", *conditions])
        answer.is_unsafe_with_pre_vote = pre_vote
    except UnfinishedError as limit:
        answer.limit = str(limit)
    except KeyboardInterrupt:
        answer.limit = "interrupted"
    except Exception as error:
        if answer.design.is_standard or isinstance(error, RaftproofError | MemoryError):
            raise
        place = traceback.extract_tb(error.__traceback__)[-1]
        answer.error = f"{describe(error)} ({place.filename}:{place.lineno})"


# Text


def answer_text(answer: FaultAnswer, verbose: bool) -> str:
    """Return the report. Unless `verbose`, the links and the method are only summarized."""
    describe_scenario = topology_text if verbose else scenario_summary
    headline = first_line(answer) + extensions_sentence(answer.settings)
    sections: list[Iterable[Block]] = [[Paragraph(headline)], [describe_scenario(answer.scenario)]]
    if answer.settings:
        findings = [*cause_lines(answer), *alternative_lines(answer), *(dependence_lines(answer) if verbose else ())]
        limits = [*caveat_lines(answer), *(method_lines(answer) if verbose else [coverage_line(answer)])]
        sections += [[forecast_table(answer.settings)], map(Paragraph, findings), map(Paragraph, limits)]
    if answer.violation:
        # The search loses any message anyway, whereas its --cut would also hinder the first election.
        pre_vote = ["--pre-vote"] if answer.is_unsafe_with_pre_vote else []
        command = command_for(answer.design, "check", "--servers", str(answer.scenario.servers), *pre_vote)
        sections.append(["To search for a counterexample that you can step through:", f"  {command}"])
    return keep_verdict_on_screen(render(*sections))


def first_line(answer: FaultAnswer) -> str:
    subject = "" if answer.design.is_standard else f" ({design_text(answer.design)})"
    if answer.error:
        return f"VIOLATED{subject}: the rules raised {answer.error}"
    if answer.violation:
        return f"VIOLATED{subject}: {answer.violation}."
    if answer.verdict == "vacuous":
        return f"VACUOUS{subject}: {NO_EFFECT}."
    clauses = [setting.clause for setting in answer.settings]
    if answer.verdict == "inconclusive":
        conditions = "; ".join(answer.conclusion.open_conditions)
        if answer.limit:
            return f"INCONCLUSIVE{subject}: {'; '.join([conditions, *clauses])}."
        if answer.splits_votes:
            command = command_for(answer.design, "check")
            return f"INCONCLUSIVE{subject}: {conditions}. To see the split votes, run `{command}`."
        options = [] if answer.is_leader_given else [f"--leader {answer.scenario.leader}"]
        options += [] if answer.are_logs_given else ["--stale none"]
        advice = f"To ask only about the start below, add {' '.join(options)}."
        return f"INCONCLUSIVE{subject}: {conditions}. {advice}"
    first, *others = answer.settings
    if others and first.summary == others[0].summary:
        clauses = [f"{first.summary}, with or without PreVote"]
    elif others and first.forecast.outcome == others[0].forecast.outcome == "resumes":
        clauses = [f"{first.summary} with PreVote, and {others[0].forecast.mean:.1f} without"]
    return f"{'UNAVAILABLE' if answer.verdict == 'violated' else 'AVAILABLE'}{subject}: {'; '.join(clauses)}."


def extensions_sentence(settings: Sequence[SettingAnswer]) -> str:
    """Return a sentence to append to an answer, which names the extensions on which it rests; empty if none."""
    titles = dict.fromkeys(dependence.extension.title for setting in settings for dependence in setting.dependences)
    return f" This rests on {listed(list(titles))}." if titles else ""


def dependence_lines(answer: FaultAnswer) -> Iterator[str]:
    """Yield what would happen without each extension on which the answer rests."""
    settings_by_clause = defaultdict(list)
    for setting in answer.settings:
        for extension, start, outcome in setting.dependences:
            effect = OUTCOMES[outcome] if outcome else "a run violates safety or raises an exception"
            clause = " if ".join([f"Without {extension.value}, {effect}", *conditions_of([start], answer.scenario)])
            settings_by_clause[clause].append(SETTING_NAMES[setting.pre_vote])
    for clause, names in settings_by_clause.items():
        yield f"{clause}." if len(names) == len(answer.settings) else f"{clause} ({names[0]})."


def any_of(servers: Iterable[int]) -> str:
    return listed([f"s{server}" for server in servers], "or")


def group_text(group: frozenset[int], servers: int) -> str:
    others = set(range(servers)) - group
    if not others:
        return "all servers"
    return f"all but {server_names(others)}" if len(group) > len(others) + 1 else server_names(group)


def forecast_table(settings: Sequence[SettingAnswer]) -> str:
    columns = [forecast_cells(setting.forecast) for setting in settings]
    table = plain_table("", *(SETTING_NAMES[setting.pre_vote] for setting in settings))
    for title in columns[0]:
        if any(column[title] for column in columns):
            table.add_row(title, *(column[title] or "-" for column in columns))
    return table_text(table)


def forecast_cells(forecast: Forecast) -> dict[str, str]:
    def duration(timeouts: float | None, margin: float | None = None) -> str:
        if timeouts is None or forecast.outcome != "resumes":
            return ""
        spread = f" ± {max(margin, 0.1):.1f}" if margin else ""
        return f"{timeouts:.1f}{spread} timeouts ({timeouts * ELECTION_TIMEOUT_S:.1f} s)"

    leaders_by_group = defaultdict(list)
    for leader, group in forecast.serving.items():
        leaders_by_group[group_text(group, forecast.scenario.servers)].append(leader)
    conditional = [f"under {any_of(leaders)}: {group}" for group, leaders in leaders_by_group.items()]
    relapses = sum(run.outages > 0 for run in forecast.runs)
    return {
        "mean outage": duration(forecast.mean, forecast.margin),
        f"{PERCENTILE}th percentile": duration(forecast.percentile),
        "final leader": any_of(forecast.serving),
        "usable servers": "\n".join(conditional if len(conditional) > 1 else leaders_by_group),
        "repeated outages": f"in {counted(relapses, 'run')}" if relapses else "none" if forecast.times else "",
        "runs that recover": f"{len(forecast.times):,} of {len(forecast.runs):,}",
        "verdict based on": "random runs" if forecast.exact_mean is None else "exact analysis",
    }


def cause_lines(answer: FaultAnswer) -> Iterator[str]:
    leaders = server_names(answer.possible_leaders) if answer.possible_leaders else "no server"
    causes = dict.fromkeys(setting.cause for setting in answer.settings if setting.cause)
    if answer.connected_quorum:
        yield f"There is a fully connected quorum: {server_names(answer.connected_quorum)}."
    else:
        timely = " that answers in time" if answer.scenario.fault.pausing else ""
        yield f"There is no fully connected quorum{timely}" + (
            "." if causes else f", but {leaders} can reach a quorum."
        )
    yield from (CAUSES[cause].format(leaders=leaders) for cause in causes)
    if "stale logs" in causes and not answer.scenario.stale:
        yield f"The logs differ because a write at s{answer.scenario.leader} reaches only some servers after the cut."


def alternative_lines(answer: FaultAnswer) -> Iterator[str]:
    """Yield how the outcome depends on the first leader and on stale logs."""
    settings_by_clause = defaultdict(list)
    for setting in answer.settings:
        for outcome, words in OUTCOMES.items():
            starts = [other.scenario for other in setting.differing if other.outcome == outcome]
            for condition in conditions_of(starts, answer.scenario):
                settings_by_clause[f"If {condition}, {words}"].append(SETTING_NAMES[setting.pre_vote])
    effort = f"based on {RUNS_PER_ALTERNATIVE} random runs per case"
    if settings_by_clause:
        yield f"With a different starting state, the outcome would change ({effort}):"
    elif all(setting.alternatives and setting.forecast.outcome != "may not resume" for setting in answer.settings):
        server = "one more server" if answer.scenario.stale else "a server"
        cases = f"if another server starts as leader, or if {server} has missed a write"
        yield f"The outcome is the same {cases} ({effort})."
    for clause, names in settings_by_clause.items():
        yield f"  - {clause}." if len(names) == len(answer.settings) else f"  - {clause} {names[0]}."


def conditions_of(starts: Sequence[FaultScenario], given: FaultScenario) -> Iterator[str]:
    """Yield clauses that say how some initial conditions differ from the `given` ones. Similar ones share a clause."""
    simple = [start for start in starts if start in given.alternatives()]
    if leaders := [start.leader for start in simple if start.leader != given.leader]:
        yield f"{any_of(leaders)} starts as leader"
    if stale := [server for start in simple for server in start.stale - given.stale]:
        yield f"{any_of(stale)} has {'also ' if given.stale else ''}missed a write"
    leaders_by_stale = defaultdict(list)
    for start in starts:
        if start.fault == given.fault and start not in (given, *simple):
            leaders_by_stale[start.stale].append(start.leader)
    for stale_logs, leaders in leaders_by_stale.items():
        yield f"{any_of(leaders)} starts as leader while {stale_text(stale_logs)}"
    for stale_logs in dict.fromkeys(start.stale for start in starts if start.fault != given.fault):
        yield f"s{given.leader} fails before its latest write reaches {server_names(stale_logs)}"
    if any(start.stale < given.stale for start in simple):
        yield "no log is stale"


def stale_text(stale: frozenset[int]) -> str:
    if not stale:
        return "no log is stale"
    return f"{server_names(stale)} {'has' if len(stale) == 1 else 'have'} missed a write"


def has_changed_timers(answer: FaultAnswer) -> bool:
    return answer.design.changes_timers


def caveat_lines(answer: FaultAnswer) -> Iterator[str]:
    """Yield the limits of this particular answer, which even the short report prints in full."""
    if answer.splits_votes:
        yield "In the runs of the table, no two servers time out at the same moment."
    elif has_changed_timers(answer) and answer.verdict != "violated":
        yield f"To test these timers under other faults, run `{command_for(answer.design, 'check')}`."
    if answer.scenario.fault.pausing:
        yield "Waiting for a paused leader or quorum does not count as an outage."
    if answer.limit and answer.verdict == "violated":
        yield f"The answer without PreVote is missing ({answer.limit})."


def coverage_line(answer: FaultAnswer) -> str:
    is_sampled = any(setting.forecast.exact_mean is None for setting in answer.settings)
    rare_outcomes = ", rare outcomes that sampling misses" if is_sampled else ""
    excluded = f"safety in other runs, network and disk delays, learners{rare_outcomes}"
    return f"Not covered: {excluded}. For details, add --verbose."


def method_lines(answer: FaultAnswer) -> Iterator[str]:
    scenario = answer.scenario
    are_exact = [setting.forecast.exact_mean is not None for setting in answer.settings]
    if any(are_exact):
        yield (
            "Exact: the verdict and the mean outage cover every choice of the random timeouts. The other rows come "
            f"from random runs. The model divides an election timeout into {TICKS_PER_TIMEOUT} ticks, and shortens "
            f"gaps between terms to {MAX_TERM_GAP}."
        )
    if not all(are_exact):
        is_large = len(scenario.live) > MAX_EXACT_SERVERS
        reason = (
            f"exact analysis is limited to {MAX_EXACT_SERVERS} running servers"
            if is_large
            else "there are too many states"
        )
        if has_changed_timers(answer) and not is_large:
            reason += ", or the changed timers allow no exact answer"
        yield f"The verdict is based on random runs, because {reason}."
        yield f"Each run waits at most {HORIZON_TIMEOUTS} election timeouts."
    if scenario.leader in scenario.live:
        yield f"A client writes to s{scenario.leader} just after the fault begins."
    yield f"Times in seconds assume the default election timeout of {ELECTION_TIMEOUT_S:g} s."
    yield "The runs are checked for two leaders in a term and for conflicting commits, which does not prove safety."
    yield "Messages and disk writes take no time in the model, and all servers are voters."


# Picture and JSON


def answer_picture(answer: FaultAnswer) -> str:
    captions = [
        (
            setting.forecast.recovers,
            "With PreVote" if setting.pre_vote else "Without PreVote",
            sentence(setting.summary) + extensions_sentence([setting]),
        )
        for setting in answer.settings
    ]
    if answer.verdict in ("inconclusive", "vacuous"):  # otherwise the check marks would read as the answer
        reason = "; ".join(answer.conclusion.open_conditions) or NO_EFFECT
        captions.insert(0, (False, answer.verdict.capitalize(), sentence(reason)))
    if answer.violation or answer.error:
        captions = [(False, "Violated", sentence(answer.violation or "the rules raised an exception"))]
    return topology_picture(answer.scenario, captions)


def answer_document(answer: FaultAnswer) -> dict[str, Any]:
    scenario, fault = answer.scenario, answer.scenario.fault
    return {
        **answer.conclusion.to_dict(),
        "limit": answer.limit,
        "error": answer.error,
        "violation": answer.violation,
        "mutant": answer.design.name,
        "servers": scenario.servers,
        **start_document(scenario),
        "cut": sorted(map(list, fault.cut)),
        "pause": {"servers": sorted(fault.pausing), **fault.pause._asdict()} if fault.pausing else None,
        "connected_quorum": answer.connected_quorum,
        "possible_leaders": answer.possible_leaders,
        "election_timeout_seconds": ELECTION_TIMEOUT_S,
        "horizon_timeouts": HORIZON_TIMEOUTS,
        "forecasts": [setting_document(setting) for setting in answer.settings],
    }


def start_document(scenario: FaultScenario) -> dict[str, Any]:
    return {"leader": scenario.leader, "stale": sorted(scenario.stale), "down": sorted(scenario.fault.down)}


def setting_document(setting: SettingAnswer) -> dict[str, Any]:
    forecast = setting.forecast
    times = {"mean": forecast.mean, "margin": forecast.margin, f"p{PERCENTILE}": forecast.percentile}
    return {
        "pre_vote": setting.pre_vote,
        "outcome": forecast.outcome,
        "cause": setting.cause,
        "exact": forecast.exact_mean is not None,
        **{f"{name}_timeouts": time and round(time, 3) for name, time in times.items()},
        "runs": len(forecast.runs),
        "recovered_runs": len(forecast.times),
        "runs_with_later_outages": sum(run.outages > 0 for run in forecast.runs),
        "endings": [{"leader": leader, "serving": sorted(group)} for leader, group in forecast.serving.items()],
        "alternatives": [
            {**start_document(other.scenario), "outcome": other.outcome} for other in setting.alternatives
        ],
        "rests_on": [
            {"extension": extension.value, **start_document(start), "outcome_without": outcome}
            for extension, start, outcome in setting.dependences
        ],
    }
