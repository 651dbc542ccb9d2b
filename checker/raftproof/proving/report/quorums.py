"""The reports of `raftproof prove quorum`: for a rule in n, a deployment, a change, and the smallest deployment."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import asdict
from decimal import Decimal
from fractions import Fraction
from typing import Any

from rich.table import Column

from raftproof.common.report.model import Block, InlineList, Paragraph, Report
from raftproof.common.report.tables import number_column, plain_table, table_text
from raftproof.common.wording import counted, sentence
from raftproof.proving.quorum.change_plans import (
    ALL_RUNNING,
    JOINT,
    NEW_SERVERS_MAY_FAIL,
    NO_STEP,
    STEP_BY_STEP,
    TEMPORARY,
    ChangePlan,
    PlanResult,
)
from raftproof.proving.quorum.deployments import Deployment
from raftproof.proving.quorum.domain_hierarchy import Failure, Loss, of_losses
from raftproof.proving.quorum.etcdctl import etcdctl_script
from raftproof.proving.quorum.size_rule_safety import (
    EQUAL_VOTES,
    NOT_BYZANTINE,
    SINGLE_CHANGES,
    DisjointQuorums,
    RuleResult,
)
from raftproof.proving.quorum.size_rule_tolerance import Tolerance
from raftproof.proving.quorum.smallest_cluster import ONLY_EQUAL_VOTERS, Placement, SmallestResult
from raftproof.proving.quorum.zone_survival import (
    CRASH_FAULTS,
    FIXED_MEMBERS,
    INDEPENDENT_FAILURES,
    NO_SERVER_DOWN,
    ONE_GROUP,
    Ability,
    DeploymentResult,
    SplitQuorums,
    SurvivalResult,
    down_text,
    is_blocked_by_witness,
)
from raftproof.proving.report.demonstrations import Demonstration, demonstration_of_deployment, demonstration_of_rule
from raftproof.proving.report.deployment_headline import (
    describe_deployment,
    describe_limit,
    inconclusive_headline,
    verdict_paragraphs,
)
from raftproof.proving.report.document import SYMBOLS, proof_document
from raftproof.proving.results import TheoremResult
from raftspec.properties import ELECTION_SAFETY

MAX_REPEATED_CELL = 10

MAX_LISTED_SERVERS = 1_000
"""The largest quorum whose servers a JSON report lists. A larger quorum is null."""

SECONDS_BY_UNIT = {"days": 86_400, "hours": 3_600, "minutes": 60, "seconds": 1}
SECONDS_PER_YEAR = 365 * 86_400

NOT_COVERED = {
    FIXED_MEMBERS: "membership changes",
    SINGLE_CHANGES: "multi-server membership changes",
    CRASH_FAULTS: "network partitions, Byzantine servers",
    ONE_GROUP: "more than one Raft group",
    NOT_BYZANTINE: "Byzantine servers",
    INDEPENDENT_FAILURES: "correlated failures",
    EQUAL_VOTES: "weighted votes",
    ONLY_EQUAL_VOTERS: "weighted votes, witnesses",
    STEP_BY_STEP: "concurrent membership changes, voters that join without catching up",
}
"""For each routine assumption, the phrase that the short report prints under "Not covered" instead of it."""

EVIDENT_ASSUMPTIONS = {ALL_RUNNING, NEW_SERVERS_MAY_FAIL, NO_SERVER_DOWN}
"""The assumptions that the short report omits, because its verdict, servers and rejected orders already show them."""

TRY_SIMPLER_FORMULA = "Try a simpler formula, for example one that does not multiply or divide by n."


def outcome_blocks(outcomes: Iterable[TheoremResult]) -> Iterator[Block]:
    texts = []
    for outcome in outcomes:
        text = f"{outcome.name}: {outcome.detail}" if outcome.detail else outcome.name
        if outcome.verdict == "refuted" and isinstance(outcome, SurvivalResult):
            text = sentence(outcome.detail).removesuffix(".")
        elif outcome.verdict == "refuted" and outcome.detail:
            text = f'"{outcome.name}" is false. Counterexample: {outcome.detail}'
        texts.append((SYMBOLS[outcome.verdict], text))
    for symbol, text in dict.fromkeys(texts):  # several losses may fail for the same reason
        yield Paragraph(text, f"{symbol} ")


def add_input_notes(report: Report, notes: Sequence[str]) -> Report:
    """If input files were read, say in the verdict what they leave open, and insert the notes about them below it."""
    if notes:
        [verdict] = report.sections[0]
        assert isinstance(verdict, Paragraph)
        qualified = verdict.text.replace(": ", ": with all members not named in --down assumed to run, ", 1)
        report.sections[:1] = [[Paragraph(qualified)], [Paragraph(note) for note in notes]]
        report.document["input_notes"] = ["All members not named in --down are assumed to run.", *notes]
    return report


def assumption_blocks(assumptions: Sequence[str], verbose: bool) -> Iterator[Block]:
    """Yield all assumptions, or a summary that spells out only the unusual ones."""
    if verbose:
        yield "Assumed:"
        for assumption in assumptions:
            yield Paragraph(assumption, "  - ")
        return
    unusual = [text for text in assumptions if text not in NOT_COVERED and text not in EVIDENT_ASSUMPTIONS]
    if unusual:
        yield Paragraph(f"Assumed: {'; '.join(unusual)}.")
    excluded = ", ".join(NOT_COVERED[text] for text in assumptions if text in NOT_COVERED)
    yield Paragraph(f"Not covered: {excluded}. For details, add --verbose.")


def demonstration_blocks(found: Demonstration | None) -> list[Block]:
    """Return the command that shows a safety violation. It is not wrapped, because users copy it."""
    if found is None:
        return [Paragraph("No known run of at most nine servers shows a safety violation with this rule.")]
    violation = "elect two leaders in a term" if found.violated == ELECTION_SAFETY.name else "lose a committed entry"
    return [Paragraph(f"To see the implementation {violation} with this rule:"), f"  {found.command}"]


# A rule for every size


def rule_report(result: RuleResult, verbose: bool) -> Report:
    progress = result.progress
    needs_command = result.breaks_raft and not result.has_functions  # a command cannot take a Python function
    shown = demonstration_of_rule(result) if needs_command else None
    document = proof_document(
        "quorum",
        result.conclusion,
        result.outcomes,
        rule=result.rules,
        byzantine=result.byzantine,
        counterexample=disjoint_quorums_document(result.counterexample),
        counterexample_without_empty_quorums=disjoint_quorums_document(result.without_empty),
        fixed_members=result.fixed_members,
        checked_up_to=result.checked_up_to,
        progress={"clusters": progress.sizes, "without_quorum": progress.without, "always_from": progress.from_on},
        tolerance=result.tolerance,
        assumptions=result.assumptions,
        demonstration=shown and shown.command,
    )
    report = Report(result.conclusion, document, list(rule_sections(result, verbose)))
    if needs_command:
        report.add_section(*demonstration_blocks(shown))
    report.add_section(*assumption_blocks(result.assumptions, verbose))
    return report


def rule_sections(result: RuleResult, verbose: bool) -> Iterator[list[Block]]:
    yield [Paragraph(rule_headline(result))]
    if verbose or result.verdict != "proved":
        yield list(outcome_blocks(result.outcomes))
    remarks = []
    if pair := result.without_empty:
        size = counted(pair.servers, "server")
        remarks.append(f"The smallest counterexample with non-empty quorums has {size}: {pair.as_clause()}.")
    if result.tolerance:
        yield [tolerance_table(result.tolerance, None if result.same_rule else list(result.rules)[:2])]
        remarks.append(result.tolerance.in_words())
    yield [Paragraph(remark) for remark in (*remarks, result.progress.in_words())]


def rule_headline(result: RuleResult) -> str:
    conclusion = result.conclusion
    if pair := result.counterexample:
        overlap = "overlap in a correct server" if result.byzantine else "overlap"
        return f"REFUTED: {result.quorums_text} do not always {overlap}: {pair.with_cluster_size()}."
    if conclusion.verdict == "inconclusive":
        established = f"{sentence(conclusion.established)} {TRY_SIMPLER_FORMULA}"
        return inconclusive_headline(conclusion, (), established.strip())
    if conclusion.verdict == "vacuous":
        return f"VACUOUS: {result.overlap_clause}, but only because no cluster can form a quorum."
    if result.fixed_members:
        return f"PROVED for fixed members only: {result.overlap_clause} in clusters of every size n."
    return f"PROVED: {conclusion.claim}."


def tolerance_table(tolerance: Tolerance, kinds: Sequence[str] | None) -> str:
    """Return the quorum sizes and the fault tolerance of small clusters. `kinds` names the rules if they differ."""

    def quorum_cell(size: int, tolerated: int | None) -> str:
        return f"{size} (too large)" if tolerated is None else f"{size} ({tolerated} may fail)"

    quorum_titles = [f"{kind} quorum" for kind in kinds] if kinds else ["quorum"]
    table = plain_table(*map(number_column, ["servers", *quorum_titles, "failures tolerated", "a majority tolerates"]))
    for row in tolerance.rows:
        quorums = [str(row.election)]
        if kinds:
            quorums = [quorum_cell(row.election, row.elections_survive), quorum_cell(row.commit, row.commits_survive)]
        tolerated = "no quorum" if row.survives is None else str(row.survives)
        table.add_row(str(row.servers), *quorums, tolerated, str(row.majority_survives))
    return table_text(table)


def disjoint_quorums_document(pair: DisjointQuorums | None) -> dict[str, Any] | None:
    if pair is None:
        return None
    first, second = (
        [f"s{server}" for server in servers] if len(servers) <= MAX_LISTED_SERVERS else None
        for servers in (pair.first, pair.second)
    )
    return {"servers": pair.servers, "added": pair.added, "first": first, "second": second, "text": pair.in_words()}


# A deployment


def fraction_text(number: Fraction) -> str:
    """Return a fraction as text. Unlike `str`, this also works for integers of more than 4,300 digits."""
    return f"{Decimal(number.numerator)}/{Decimal(number.denominator)}".removesuffix("/1")


def deployment_report(result: DeploymentResult, verbose: bool) -> Report:
    split = result.counterexample
    breaks_raft = split is not None and split.overlap.first == "election"
    shown = demonstration_of_deployment(result) if breaks_raft else None
    document = proof_document(
        "deployment",
        result.conclusion,
        result.outcomes,
        deployment=deployment_document(result.deployment),
        counterexample=cause_document(split),
        losses=[
            loss._asdict() | {"survived": result.survives(loss), "smallest_failures": failures_document(failures)}
            for loss, failures in result.failures.items()
        ],
        tolerated_failures=result.tolerated_failures,
        resilience=result.resilience,
        availability={name: {"exact": fraction_text(p), "about": float(p)} for name, p in result.availability.items()},
        assumptions=result.assumptions,
        demonstration=shown and shown.command,
    )

    def is_meaningful(outcome: TheoremResult) -> bool:
        # Disjoint quorums can lose data without any failure, so the report then promises to survive none.
        return not (split and isinstance(outcome, SurvivalResult) and outcome.is_positive)

    advice = "Try fewer servers or simpler rules."
    report = Report(result.conclusion, document)
    for paragraph in verdict_paragraphs(result, describe_deployment(result), advice):
        report.add_section(Paragraph(paragraph))
    if verbose or not result.search_conclusion.is_positive:
        report.add_section(*outcome_blocks(filter(is_meaningful, result.outcomes)))
    report.add_section(*deployment_blocks(result.deployment, verbose))
    if result.failures and not split:
        report.add_section(*survival_blocks(result))
    if has_lost_quorum(result.deployment) and result.verdict != "vacuous":
        report.add_section(Paragraph("To regain a quorum, bring servers back, or see `raftproof docs server/recover`."))
    if breaks_raft:
        voters = result.deployment.voters
        are_renamed = shown and voters != tuple(f"s{number}" for number in range(len(voters)))
        legend = f"In that command, s0 to s{len(voters) - 1} stand for {', '.join(voters)}." if are_renamed else ""
        report.add_section(*demonstration_blocks(shown), Paragraph(legend))
    report.add_section(*assumption_blocks(result.assumptions, verbose))
    return report


def has_lost_quorum(deployment: Deployment) -> bool:
    return bool(deployment.down) and not has_quorums_after(deployment, ())


def has_quorums_after(deployment: Deployment, lost: Sequence[str]) -> bool:
    running = {*deployment.voters} - {*deployment.down, *lost}
    return all(system.is_quorum(running) for system in deployment.usable_quorums.values())


def deployment_blocks(deployment: Deployment, verbose: bool) -> Iterator[Block]:
    """Yield the servers and the quorums. Unless `verbose`, the zones are listed side by side."""

    def describe(server: str) -> str:
        roles = {"witness": deployment.witnesses, "learner": deployment.learners, "down": deployment.down}
        return " ".join([server, *(f"({role})" for role, servers in roles.items() if server in servers)])

    members = {zone: ", ".join(map(describe, servers)) for zone, servers in deployment.zones.items()}
    if not members:
        rows = {"servers": [", ".join(map(describe, deployment.servers))]}
    elif not verbose:
        rows = {"zones": [f"{zone}: {servers}" for zone, servers in members.items()]}
    else:
        rows = {f"{deployment.domains_by_name[zone].level} {zone}": [servers] for zone, servers in members.items()}
    quorums = {f"{kind} quorum": str(system) for kind, system in deployment.quorums.items()}
    if len(set(quorums.values())) == 1:
        quorums = {"quorum": quorums.popitem()[1]}
    rows |= {title: [system] for title, system in quorums.items()}
    width = max(map(len, rows)) + 2
    for title, items in rows.items():
        yield InlineList(items, ";", title.ljust(width))


def survival_blocks(result: DeploymentResult) -> Iterator[Block]:
    abilities = next(iter(result.failures.values()))
    questions = (question_about(ability, result.deployment) for ability in abilities)
    table = plain_table("after the loss of", *(Column(question, overflow="fold") for question in questions))
    for loss, failures in result.failures.items():
        table.add_row(str(loss), *answers(list(failures.values())))
    if result.resilience.keys() == abilities.keys():
        table.add_row(
            "server failures tolerated", *(str(most) if most > 0 else "none" for most in result.resilience.values())
        )
    if result.availability:
        table.add_row('chance of "yes"', *(percentage(result.availability[ability]) for ability in abilities))
    yield table_text(table)
    if any(failure and failure.lost for failures in result.failures.values() for failure in failures.values()):
        yield Paragraph('Each "no" is followed by an example of what would have to fail.')
    yield from map(Paragraph, witness_remarks(result))
    if limit := describe_limit(result):
        yield from ("", Paragraph(limit))
    if result.availability:
        serves = result.availability["serve"]
        outage = duration((1 - serves) * SECONDS_PER_YEAR)
        least, most = ("at least ", "at most ") if result.deployment.witnesses else ("", "")
        yield Paragraph(f"Availability: {least}{percentage(serves)}. Expected downtime: {most}{outage} per year.")


def question_about(ability: Ability, deployment: Deployment) -> str:
    """Return the title of a column of the survival table."""
    if ability == "commit" and not deployment.has_one_rule:  # that quorum may remain where no leader can be elected
        return "commit quorum?"
    return "is data durable?" if ability == "durability" else f"can it {ability}?"


def witness_remarks(result: DeploymentResult) -> Iterator[str]:
    """Yield why the survival table says "no" although a quorum remains."""
    deployment = result.deployment
    rows = result.failures.values() if deployment.witnesses else ()
    if any((failure := row.get("elect")) and is_blocked_by_witness(deployment, "elect", failure) for row in rows):
        yield "A witness with the newest log can block the election, and commits need a leader."
    if any((failure := row["durability"]) and has_quorums_after(deployment, failure.lost) for row in rows):
        yield "A witness stores no data, so a quorum may lack acknowledged writes."


def answers(failures: Sequence[Failure | None]) -> Iterator[str]:
    """Yield "yes" or "no" for each ability in a row of the survival table, with the failure that causes a "no"."""
    for position, failure in enumerate(failures):
        if failure is None:
            yield "yes"
        else:
            is_repeated = len(str(failure)) > MAX_REPEATED_CELL and failure in failures[:position]
            yield f"no (lose {failure})" if failure.lost and not is_repeated else "no"


def percentage(probability: Fraction) -> str:
    """Format a probability as a percentage, rounded down so that a value close to 1 never reads as 100%."""
    if probability in (0, 1):
        return f"{100 * probability}%"
    digits = 1
    while digits < 12 and (1 - probability) * 10**digits < 1:
        digits += 1
    rounded = Decimal(int(probability * 10 ** (digits + 2))).scaleb(-digits)
    return f"{rounded.normalize():f}%"


def duration(seconds: Fraction) -> str:
    unit = next((unit for unit, size in SECONDS_BY_UNIT.items() if seconds >= 2 * size), "seconds")
    return f"{float(seconds / SECONDS_BY_UNIT[unit]):.3g} {unit}"


def deployment_document(deployment: Deployment) -> dict[str, Any]:
    return {
        "servers": deployment.servers,
        "zones": dict(deployment.zones),
        "witnesses": list(deployment.witnesses),
        "learners": list(deployment.learners),
        "down": list(deployment.down),
        "quorums": {kind: str(system) for kind, system in deployment.quorums.items()},
    }


def failures_document(failures: dict[Any, Failure | None]) -> dict[str, Any]:
    return {ability: cause_document(failure) for ability, failure in failures.items()}


def cause_document(cause: Failure | SplitQuorums | None) -> dict[str, Any] | None:
    if isinstance(cause, SplitQuorums):
        return {"kinds": cause.overlap[:2], "first": cause.first, "second": cause.second, "text": str(cause)}
    return cause and cause._asdict()


# A change


def plan_report(result: PlanResult, weaker: PlanResult | None, verbose: bool) -> Report:
    """Report the plans for a change. After a refutation, `weaker` may contain a plan with a weaker guarantee."""
    best = result if weaker is None else weaker
    more = plans_document(result) | {"weaker": None if weaker is None else plans_document(weaker)}
    report = Report(result.conclusion, proof_document("plan", result.conclusion, (), **more))
    for paragraph in verdict_paragraphs(result, describe_plans(result), "Try the change in smaller parts."):
        report.add_section(Paragraph(paragraph))
    if not (result.is_for_etcd and result.search_conclusion.is_positive):  # otherwise the verdict names the refusal
        report.add_section(*refusal_blocks(result))
    report.add_section(*deployment_blocks(result.start, verbose))
    report.add_section(*plans_blocks(result, verbose))
    if weaker is not None:
        report.add_section(Paragraph(f"With a weaker requirement, {plan_claim(weaker)}."))
        report.add_section(*refusal_blocks(weaker))
        report.add_section(*plans_blocks(weaker, verbose))
    if verbose:
        report.add_section(*script_lines(best))
    next_steps = [*risk_warning(best), *script_advice(best, verbose), *advice(result, has_plan=bool(best.plan))]
    report.add_section(*map(Paragraph, next_steps))
    # A plan lists the members of its group, and the short report has no line to spare.
    assumptions = [text for text in result.assumptions if verbose or text != ONE_GROUP]
    report.add_section(*assumption_blocks(assumptions, verbose))
    return report


def refusal_blocks(result: PlanResult) -> Iterator[Block]:
    if refusal := result.etcd_refusal(result.plan):
        plans = "every safe plan" if result.etcd_refuses_all else "this plan"
        opening = "By default" if result.is_for_etcd else "In case you use etcd: by default"
        yield Paragraph(f"{opening}, {refusal.reason}, which rules out {plans}. {refusal.remedy}")


def etcdctl_commands(result: PlanResult) -> list[str] | None:
    return etcdctl_script(result.etcd_requests(result.plan), result.start, result.end)


def advice(result: PlanResult, has_plan: bool) -> Iterator[str]:
    start, end = result.start, result.end
    if has_lost_quorum(start):
        yield "No change can be committed without a quorum. Bring servers back, or see `raftproof docs server/recover`."
    elif kept := [server for server in end.voters if server in start.down]:
        yield f"{kept[0]} is down, but stays in the cluster. Consider --replace {kept[0]} first."
    elif not has_plan and result.has_no_order and start.zones:
        other = "/".join(["other"] * (start.zone_of(start.servers[0]).count("/") + 1))
        yield f"A temporary server in another zone may help: try --temporary {other}."
    if not start.down and {*start.voters} - {*end.voters}:
        yield "If a server has failed, pass it to --down, which may change the plan."


def plans_document(result: PlanResult) -> dict[str, Any]:
    plans = [
        {
            "name": plan.name,
            "stages": [{"step": step, **deployment_document(deployment)} for step, deployment in plan.stages],
            "flaw": plan.flaw and {"text": plan.flaw.text, "cause": cause_document(plan.flaw.cause)},
            "etcd_refusal": refusal._asdict() if (refusal := result.etcd_refusal(plan)) else None,
        }
        for plan in result.plans
    ]
    return {
        "survive": [loss._asdict() for loss in result.survive],
        "plans": plans,
        "no_order_of_single_changes": result.has_no_order,
        "etcd_refuses_all": result.etcd_refuses_all,
        "commands": etcdctl_commands(result),
        "assumptions": result.assumptions,
    }


def plans_blocks(result: PlanResult, verbose: bool) -> Iterator[Block]:
    later = [plan for plan in result.plans if plan.name in (JOINT, TEMPORARY)]
    for plan in result.plans[: len(result.plans) - len(later)]:
        yield from plan_blocks(plan, result, verbose)
    if result.has_no_order:
        yield "✗ every other order of single-server changes fails too"
    for plan in later:
        yield from plan_blocks(plan, result, verbose)
    if result.has_no_order and result.search_conclusion.verdict == "refuted" and result.temporary:
        yield "✗ temporary servers do not help either"


def script_lines(result: PlanResult) -> list[str]:
    """Return the script for the plan, if etcdctl can run it. It is not wrapped, because users copy it."""
    commands = etcdctl_commands(result)
    if not (result.plan and commands):
        return []
    title = f"The commands for '{result.plan.name}' (save them as a script, and edit the peer URLs):"
    return [title, *(f"  {command}" for command in commands)]


def script_advice(result: PlanResult, verbose: bool) -> Iterator[str]:
    if result.plan is None:
        return
    if etcdctl_commands(result):
        if not verbose:
            yield "For a shell script that runs this plan with etcdctl, add --verbose."
    elif result.plan.name == JOINT:
        yield "etcdctl cannot use joint consensus. For a plan that it can run, add --no-joint."
    elif not result.etcd_requests(result.plan):
        yield "etcdctl cannot run this plan: etcd changes one server at a time, and uses only majority quorums."


def plan_claim(result: PlanResult) -> str:
    assert result.plan is not None
    claim = f"the plan '{result.plan.name}' is safe"
    if not result.survive:
        return f"{claim} and always keeps a quorum"
    return f"{claim}, and the cluster can survive {result.required_losses_text} during the change"


def risk_warning(result: PlanResult) -> Iterator[str]:
    if result.plan and not result.survive:
        yield f"Warning: {'another' if result.start.down else 'a'} failure during this plan may stop the cluster."


def describe_plans(result: PlanResult) -> str:
    """Return what a finished search has found, as a clause with a full stop, and which servers were down."""
    state = down_text(result.start)
    assumption = f"This assumes that only {state}." if result.start.down else f"This assumes that {state} at the start."
    if result.search_conclusion.is_positive:
        return f"{plan_claim(result)}. {assumption}"
    if result.plan:
        return f"etcd refuses every safe plan for this change. {assumption}"
    return f"there is no safe plan during which {result.goal_clause}. {assumption}"


def losses_text(losses: Sequence[Loss]) -> str:
    return f"the loss {of_losses(losses)}"


def plan_blocks(plan: ChangePlan, result: PlanResult, verbose: bool) -> Iterator[Block]:
    """Yield a plan's steps. Unless `verbose`, an unsafe plan is reduced to the reason why it fails."""
    if plan.flaw and not verbose:
        last_step = plan.stages[-1].step if plan.stages else NO_STEP
        place = "" if last_step == NO_STEP else f" at '{last_step}'"
        yield Paragraph(f"the plan '{plan.name}' fails{place}: {plan.flaw.text}", "✗ ")
        return
    yield f"{'✗' if plan.flaw else '✓'} {plan.name}"
    for number, (step, deployment) in enumerate(plan.stages, 1):
        first, *others = dict.fromkeys(map(str, deployment.quorums.values()))
        quorums = f"voters {', '.join(deployment.voters)}" if others else first
        yield Paragraph(f"{step}: {quorums}" if verbose else step, f"  {number}. ")
    if plan.flaw:
        yield Paragraph(sentence(plan.flaw.text), "     ")
    elif (refusal := result.etcd_refusal(plan)) and (verbose or plan is not result.plan):
        # For the chosen plan, the verdict or `refusal_blocks` has already said this.
        yield Paragraph(f"This order is safe, but {refusal.reason}.", "     ")


# The smallest deployment


def smallest_report(result: SmallestResult, verbose: bool) -> Report:
    placements = [asdict(placement) | {"sizes": placement.sizes} for placement in result.placements]
    more = {"survive": [loss._asdict() for loss in result.survive], "placements": placements}
    smallest = None if result.smallest is None else list(result.smallest.sizes)
    document = proof_document(
        "smallest", result.conclusion, (), **more, smallest=smallest, assumptions=result.assumptions
    )
    table = plain_table(number_column("zones allowed"), number_column("servers needed"), "servers in each zone")
    for placement in result.placements:
        table.add_row(str(placement.zones), f"{placement.servers:,}" if placement.servers else "", placed(placement))
    assumed = list(assumption_blocks(result.assumptions, verbose))
    return Report(result.conclusion, document, [[Paragraph(smallest_headline(result))], [table_text(table)], assumed])


def placed(placement: Placement) -> str:
    if placement.verdict == "refuted":
        return "impossible with any number of servers"
    sizes = ",".join(map(str, placement.sizes))
    return sizes if placement.verdict == "proved" else f"{sizes} (Z3 could not find the minimum)".strip()


def smallest_headline(result: SmallestResult) -> str:
    goal = losses_text(result.survive)
    zones = f"at most {counted(len(result.placements), 'zone')}"
    if result.verdict == "inconclusive":
        return inconclusive_headline(result.conclusion, (), TRY_SIMPLER_FORMULA)
    if result.smallest is None:
        return f"REFUTED: no deployment in {zones} survives {goal}."
    servers = counted(result.smallest.servers or 0, "server")
    if not any(loss.includes_domains for loss in result.survive):
        return f"PROVED: the smallest deployment that survives {goal} has {servers}."
    return (
        f"PROVED: the smallest deployment that survives {goal} has {servers} (per zone: {placed(result.smallest)}). "
        f"The search allowed {zones}."
    )
