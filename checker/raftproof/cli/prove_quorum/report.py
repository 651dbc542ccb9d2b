"""The reports of `raftproof prove quorum`: for a rule in n, a deployment, a change, and the smallest deployment."""

from collections.abc import Iterable, Iterator, Sequence
from decimal import Decimal
from fractions import Fraction
from textwrap import fill
from typing import Any

from raftproof.cli.prove.report import SYMBOLS, ProofReport, proof_document
from raftproof.cli.prove_quorum.headline import deployment_headline, describe_limit, of_losses
from raftproof.prove import Deployment, DeploymentResult, PlanResult, RuleResult, SmallestResult, TheoremResult
from raftproof.prove.quorum.domains import Failure, Loss
from raftproof.prove.quorum.etcdctl import NEWER_ETCD, etcdctl_script
from raftproof.prove.quorum.plans import JOINT, TEMPORARY, ChangePlan
from raftproof.prove.quorum.rule_tolerance import Tolerance
from raftproof.prove.quorum.rules import DisjointQuorums
from raftproof.prove.quorum.smallest import Placement
from raftproof.prove.quorum.survival import SplitQuorums, down_text
from raftproof.raft.demonstrations import Demonstration, demonstration_of_deployment, demonstration_of_rule
from raftproof.report.tables import number_column, plain_table, table_text
from raftproof.wording import counted, listed, sentence
from raftspec.properties import ELECTION_SAFETY

WIDTH = 100
MAX_REPEATED_CELL = 16

MAX_LISTED_SERVERS = 1_000
"""Larger quorums are null in JSON documents."""

SECONDS_BY_UNIT = {"days": 86_400, "hours": 3_600, "minutes": 60, "seconds": 1}
SECONDS_PER_YEAR = 365 * 86_400


def wrapped(text: str, indent: int = 0, hang: int = 2) -> str:
    return fill(
        text, WIDTH, initial_indent=" " * indent, subsequent_indent=" " * (indent + hang), break_on_hyphens=False
    )


def outcome_lines(outcomes: Iterable[TheoremResult]) -> Iterator[str]:
    for outcome in outcomes:
        detail = f": {outcome.detail}" if outcome.detail else ""
        text = outcome.name + detail
        if outcome.verdict == "refuted" and outcome.name.startswith("It survives"):
            text = sentence(outcome.detail).removesuffix(".")
        yield wrapped(f"{SYMBOLS[outcome.verdict]} {text}", 2)


def add_input_notes(report: ProofReport, notes: Sequence[str]) -> ProofReport:
    """Insert notes about the input files directly below the verdict, because the verdict depends on them."""
    if not notes:
        return report
    verdict, _, details = report.text.partition("\n\n")
    lines = [verdict, "", "About the input:", *(wrapped(f"- {note}", 2) for note in notes), "", details]
    return ProofReport(report.verdict, report.document | {"input_notes": notes}, "\n".join(lines))


def assumption_lines(assumptions: Iterable[str]) -> list[str]:
    return ["\nAssumed:", *(wrapped(f"- {each}", 2) for each in assumptions)]


def demonstration_lines(found: Demonstration | None) -> list[str]:
    """Commands are not wrapped: they get copied."""
    if found is None:
        return ["\nNo command is known that shows a safety violation in the real core with at most nine servers."]
    violation = "elect two leaders in a term" if found.violated == ELECTION_SAFETY.name else "lose a committed entry"
    return [f"\nTo see the real core {violation} with this rule:", f"  {found.command}"]


# A rule for every size


def rule_report(result: RuleResult) -> ProofReport:
    progress = result.progress
    breaks_raft = any(each.verdict == "refuted" and is_about_raft(each) for each in result.outcomes)
    shown = demonstration_of_rule(result) if breaks_raft else None
    document = proof_document(
        "quorum",
        result.verdict,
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
    lines = [*rule_lines(result), *(demonstration_lines(shown) if breaks_raft else ())]
    return ProofReport(result.verdict, document, "\n".join(lines + assumption_lines(result.assumptions)))


def is_about_raft(outcome: TheoremResult) -> bool:
    return not any(word in outcome.name for word in ("read", "fast", "correct"))


def rule_lines(result: RuleResult) -> Iterator[str]:
    yield rule_headline(result)
    yield from outcome_lines(result.outcomes)
    if result.without_empty:
        pair = f"With {counted(result.without_empty.servers, 'server')}, {result.without_empty.as_clause()}"
        yield f"\n{pair}: the smallest such cluster whose quorums are not empty."
    if result.tolerance:
        yield f"\n{tolerance_table(result.tolerance, None if result.same_rule else list(result.rules)[:2])}"
        yield f"\n{result.tolerance.in_words()}"
    progress = result.progress.in_words()
    if progress:
        yield progress if result.tolerance else f"\n{progress}"


def rule_headline(result: RuleResult) -> str:
    rules = {f"{kind} quorums": text for kind, text in result.rules.items()}
    if result.same_rule:
        rules = {"quorums": rules.pop("election quorums")} | rules
        del rules["commit quorums"]
    rule = listed([f"{kind} of {text}" for kind, text in rules.items()])
    overlap = "overlap in a correct server" if result.byzantine else "overlap"
    if result.counterexample:
        pair = result.counterexample
        return f"REFUTED: {rule} need not {overlap}; with {counted(pair.servers, 'server')}, {pair.as_clause()}."
    if result.verdict == "inconclusive":
        return f"INCONCLUSIVE: {rule} {overlap} for n <= {result.checked_up_to:,}; beyond that, Z3 does not know."
    if result.verdict == "vacuous":
        return f"VACUOUS: {rule} {overlap}, but only because no cluster has one: it is safe, but useless."
    if result.fixed_members:
        return f"PROVED for fixed members only: {rule} {overlap} in clusters of every size n."
    return f"PROVED: {rule} overlap as Raft needs it, in clusters of every size n."


def tolerance_table(tolerance: Tolerance, kinds: Sequence[str] | None) -> str:
    """Return the quorum sizes of small clusters, and the failures that each survives; of one rule, or of two kinds."""
    titles = ["quorum", "survives"]
    if kinds:
        titles = [*(title for kind in kinds for title in (f"{kind} quorum", f"{kind}s survive")), "both survive"]
    table = plain_table(*map(number_column, ["servers", *titles, "a majority would"]))
    for row in tolerance.rows:
        numbers = [row.election, row.survives]
        if kinds:
            numbers = [row.election, row.elections_survive, row.commit, row.commits_survive, row.survives]
        cells = [row.servers, *numbers, row.majority_survives]
        table.add_row(*("no quorum" if cell is None else str(cell) for cell in cells))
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
    """Like `str`, which refuses integers of more than 4,300 digits."""
    return f"{Decimal(number.numerator)}/{Decimal(number.denominator)}".removesuffix("/1")


def deployment_report(result: DeploymentResult, conditions: Sequence[str] = ()) -> ProofReport:
    split = result.counterexample
    breaks_raft = split is not None and split.overlap.first == "election"
    shown = demonstration_of_deployment(result)
    document = proof_document(
        "deployment",
        result.verdict,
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
    headline = wrapped(deployment_headline(result, conditions), hang=0)
    lines = [headline, *dict.fromkeys(outcome_lines(result.outcomes)), ""]
    if limit := describe_limit(result):
        lines += [wrapped(limit, hang=0), ""]
    lines += deployment_lines(result.deployment)
    if result.failures:
        lines += ["", *survival_lines(result)]
    if breaks_raft:
        lines += demonstration_lines(shown)
        voters = result.deployment.voters
        if shown and voters != tuple(f"s{number}" for number in range(len(voters))):
            lines.append(wrapped(f"There, s0 to s{len(voters) - 1} are {', '.join(voters)}.", hang=0))
    return ProofReport(result.verdict, document, "\n".join(lines + assumption_lines(result.assumptions)))


def deployment_lines(deployment: Deployment) -> Iterator[str]:
    def described(server: str) -> str:
        roles = {"witness": deployment.witnesses, "learner": deployment.learners, "down": deployment.down}
        return " ".join([server, *(f"({role})" for role, servers in roles.items() if server in servers)])

    zones = deployment.zones or {"": deployment.servers}
    titles = {zone: f"{deployment.domains_by_name[zone].level} {zone}" if zone else "servers" for zone in zones}
    rows = {titles[zone]: ", ".join(map(described, zones[zone])) for zone in zones}
    quorums = {f"{kind} quorum": str(system) for kind, system in deployment.quorums.items()}
    rows |= {"quorum": quorums.popitem()[1]} if len(set(quorums.values())) == 1 else quorums
    width = max(map(len, rows)) + 2
    for title, text in rows.items():
        yield wrapped(f"{title:{width}}{text}", hang=width)


def survival_lines(result: DeploymentResult) -> Iterator[str]:
    abilities = next(iter(result.failures.values()))
    questions = ("is data durable?" if ability == "durability" else f"can it {ability}?" for ability in abilities)
    table = plain_table("after the loss of", *questions)
    for loss, failures in result.failures.items():
        table.add_row(str(loss), *answers(list(failures.values())))
    if result.resilience.keys() == abilities.keys():
        table.add_row("failures tolerated", *(str(most) if most > 0 else "none" for most in result.resilience.values()))
    if result.availability:
        table.add_row("random failures", *(percentage(result.availability[ability]) for ability in abilities))
    yield table_text(table)
    if any(failure and failure.lost for failures in result.failures.values() for failure in failures.values()):
        yield 'After "no" is the smallest such failure.'
    if result.availability:
        serves = result.availability["serve"]
        outage = duration((1 - serves) * SECONDS_PER_YEAR)
        yield f"\nAvailability: {percentage(serves)}. Expected downtime: {outage} per year."


def answers(failures: Sequence[Failure | None]) -> Iterator[str]:
    """Yield the cells of a row. Long names are not repeated, so that the table fits."""
    for position, failure in enumerate(failures):
        if failure is None:
            yield "yes"
        else:
            is_repeated = len(str(failure)) > MAX_REPEATED_CELL and failure in failures[:position]
            yield f"no: {failure}" if failure.lost and not is_repeated else "no"


def percentage(probability: Fraction) -> str:
    """Round down, to three digits after the nines: a reader must not take it for certain."""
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


def plan_report(result: PlanResult, weaker: PlanResult | None = None) -> ProofReport:
    """Report the plans; after a refutation also a `weaker` result, which requires less."""
    lines = [wrapped(plan_headline(result), hang=0), *refusal_lines(result), ""]
    lines += [*deployment_lines(result.start), *plans_lines(result)]
    more = plans_document(result) | {"weaker": weaker and plans_document(weaker)}
    if weaker:
        lines += ["", wrapped(f"If you require less, {plan_claim(weaker)}.", hang=0)]
        lines += [*refusal_lines(weaker), *plans_lines(weaker)]
    lines += command_lines(weaker or result)
    lines += assumption_lines(result.assumptions)
    lines += [f"\n{wrapped(each, hang=0)}" for each in advice(result, has_plan=bool((weaker or result).plan))]
    return ProofReport(result.verdict, proof_document("plan", result.verdict, (), **more), "\n".join(lines))


def refusal_lines(result: PlanResult) -> Iterator[str]:
    if refusal := result.etcd_refusal(result.plan):
        subject = "An older etcd" if refusal.only_older_versions else "With its default settings, etcd"
        plans = "every safe plan" if result.etcd_refuses_all else "this plan"
        yield ""
        yield wrapped(f"{subject} would refuse {plans}: {refusal.reason}. {refusal.remedy}", hang=0)


def etcdctl_commands(result: PlanResult) -> list[str] | None:
    return etcdctl_script(result.etcd_requests(result.plan), result.start, result.end)


def advice(result: PlanResult, has_plan: bool) -> Iterator[str]:
    start, end = result.start, result.end
    running = {*start.voters} - {*start.down}
    if start.down and not all(each.is_quorum(running) for each in start.usable_quorums.values()):
        yield "No change can be committed without a quorum. Bring servers back, or see `raftproof docs guides/recover`."
    elif kept := [server for server in end.voters if server in start.down]:
        yield f"This change keeps a server that is down. Consider --replace {kept[0]} first."
    elif not has_plan and result.has_no_order and start.zones:
        other = "/".join(["other"] * (start.zone_of(start.servers[0]).count("/") + 1))
        yield f"A temporary server in a further zone may help: --temporary {other}."
    if not start.down and {*start.voters} - {*end.voters}:
        yield "If a server has failed, say so with --down. Another order may be right then."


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


def plans_lines(result: PlanResult) -> Iterator[str]:
    yield from risk_lines(result)
    later = [plan for plan in result.plans if plan.name in (JOINT, TEMPORARY)]
    for plan in result.plans[: len(result.plans) - len(later)]:
        yield from plan_lines(plan, result)
    if result.has_no_order:
        yield "\n✗ every other order of single changes"
    for plan in later:
        yield from plan_lines(plan, result)
    if result.has_no_order and result.verdict == "refuted" and result.temporary:
        yield "\n✗ every order with temporary servers"


def command_lines(result: PlanResult) -> list[str]:
    """Commands are not wrapped: they get copied."""
    commands = etcdctl_commands(result)
    if result.plan and commands:
        title = f"\nThe commands for '{result.plan.name}'; save them as a script, with your own peer URLs:"
        return [title, *(f"  {each}" for each in commands)]
    if result.plan and result.plan.name == JOINT:
        return ["\netcdctl changes one server at a time. For such a plan and its commands, give --no-joint."]
    if result.plan and not result.etcd_requests(result.plan):
        return ["\netcdctl cannot run this plan: it adds, promotes or removes one server, with majority quorums."]
    return []


def plan_goal(result: PlanResult) -> str:
    further = "further " if result.start.down else ""
    return f"survives the {further}loss {of_losses(result.survive)}" if result.survive else "keeps its quorum"


def plan_claim(result: PlanResult) -> str:
    assert result.plan is not None
    return f"the plan '{result.plan.name}' is safe, and {plan_goal(result)} at every step"


def risk_lines(result: PlanResult) -> Iterator[str]:
    if result.plan and not result.survive:
        yield f"\nWarning: {'another' if result.start.down else 'a'} failure during this plan may stop the cluster."


def plan_headline(result: PlanResult) -> str:
    if result.plan and result.verdict == "refuted":
        return f"REFUTED: if {down_text(result.start)}, etcd refuses every safe plan for this change."
    if result.plan:
        scope = ""
        if refusal := result.etcd_refusal(result.plan):
            scope = f" for etcd {NEWER_ETCD}" if refusal.only_older_versions else " for systems other than etcd"
        return f"PROVED{scope}: if {down_text(result.start)}, {plan_claim(result)}."
    if result.verdict == "inconclusive":
        return f"INCONCLUSIVE: no plan was found, but there may be one: {result.inconclusive_reason}."
    return f"REFUTED: if {down_text(result.start)}, there is no safe plan that {plan_goal(result)} at every step."


def losses_text(losses: Sequence[Loss]) -> str:
    return f"the loss {of_losses(losses)}"


def plan_lines(plan: ChangePlan, result: PlanResult) -> Iterator[str]:
    yield f"\n{'✗' if plan.flaw else '✓'} {plan.name}"
    for number, (step, deployment) in enumerate(plan.stages, 1):
        first, *others = dict.fromkeys(map(str, deployment.quorums.values()))
        quorums = f"voters {', '.join(deployment.voters)}" if others else first
        yield wrapped(f"{number}. {step}: {quorums}", 2, 3)
    if plan.flaw:
        yield wrapped(sentence(plan.flaw.text), 5, 0)
    elif refusal := result.etcd_refusal(plan):
        yield wrapped(f"This order is safe, but {refusal.reason}.", 5, 0)


# The smallest deployment


def smallest_report(result: SmallestResult) -> ProofReport:
    placements = [placement._asdict() | {"sizes": placement.sizes} for placement in result.placements]
    more = {"survive": [loss._asdict() for loss in result.survive], "placements": placements}
    smallest = result.smallest and list(result.smallest.sizes)
    document = proof_document("smallest", result.verdict, (), **more, smallest=smallest, assumptions=result.assumptions)
    table = plain_table(number_column("zones, at most"), number_column("servers"), "placement")
    for placement in result.placements:
        table.add_row(str(placement.zones), f"{placement.servers:,}" if placement.servers else "", placed(placement))
    lines = [wrapped(smallest_headline(result), hang=0), "", table_text(table), *assumption_lines(result.assumptions)]
    return ProofReport(result.verdict, document, "\n".join(lines))


def placed(placement: Placement) -> str:
    if placement.verdict == "refuted":
        return "none, with any number of servers"
    sizes = ",".join(map(str, placement.sizes))
    return sizes if placement.verdict == "proved" else f"{sizes} Z3 does not know the smallest".strip()


def smallest_headline(result: SmallestResult) -> str:
    goal = losses_text(result.survive)
    zones = f"at most {counted(len(result.placements), 'zone')}"
    if result.verdict == "inconclusive":
        return f"INCONCLUSIVE: Z3 does not know the smallest deployment that survives {goal}."
    if result.smallest is None:
        return f"REFUTED: no deployment in {zones} survives {goal}."
    servers = counted(result.smallest.servers or 0, "server")
    if not any(loss.includes_domains for loss in result.survive):
        return f"PROVED: the smallest deployment that survives {goal} has {servers}."
    return f"PROVED: in {zones}, the smallest deployment that survives {goal} has {servers}: {placed(result.smallest)}."
