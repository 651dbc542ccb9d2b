"""`raftproof prove quorum`: the theorems about majorities, your own rules, and deployments in zones."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Annotated, Any

from raftproof.cli import options as o
from raftproof.cli.exits import EXIT_CODES
from raftproof.cli.output import print_text, write_document
from raftproof.cli.prove.export import SMTLIB, prove_and_export
from raftproof.cli.prove.report import ProofReport, theorems_report
from raftproof.cli.prove_quorum.report import (
    add_input_notes,
    deployment_report,
    plan_report,
    rule_report,
    smallest_report,
)
from raftproof.cli.prove_quorum.sources import ONE_ZONE, in_one_zone, names_in, read_sources
from raftproof.errors import UsageError
from raftproof.files import require_writable, write_file
from raftproof.prove import (
    Deployment,
    check_deployment,
    check_quorum_rule,
    plan_change,
    prove_quorums,
    read_zones,
    smallest_deployment,
)
from raftproof.prove.quorum.deployments import names_servers
from raftproof.prove.quorum.domains import Zones
from raftproof.report.zones_picture import deployment_picture, plan_picture

RULES = o.OptionGroup("Rules")
EVERY_SIZE = o.OptionGroup("For every size")
SERVERS = o.OptionGroup("One deployment")
FAILURES = o.OptionGroup("Failures")
CHANGE = o.OptionGroup("A change of the deployment")

RULE = RULES.option("RULE", "The quorums for elections and commits. [default: a majority]")
ELECTION_RULE = RULES.option("RULE", "The quorums for elections.")
COMMIT_RULE = RULES.option("RULE", "The quorums for commits.")
READ_RULE = RULES.option("RULE", "The quorums of clients that read the newest copy among several servers.")
WRITE_RULE = RULES.option("RULE", "The quorums for writes in a store without elections, such as Aurora.")
FAST_RULE = EVERY_SIZE.option("FORMULA", "The size of fast quorums, as in Fast Paxos.")
BYZANTINE = EVERY_SIZE.option(
    "FORMULA", "How many servers may be Byzantine, such as (n-1)//3. Quorums must share one more."
)
FIXED_MEMBERS = EVERY_SIZE.flag("Assume that members never change.", "--fixed-members")
SIZE = SERVERS.option(
    "N", "A number of servers, names or addresses such as a,b,c, or a file from `etcdctl member list -w json`."
)
ZONES = SERVERS.option(
    "ZONES",
    "The servers of each zone: 2,2,1 or east=2,west=1 or east=a+b,west=c. Names nest as REGION/ZONE or"
    " REGION/ZONE/RACK: eu/a=2,eu/b=1,us/a=2. Or a file from `kubectl get nodes -o json`.",
)
WEIGHTS = SERVERS.option("W,W,...", "The weight of each server. In a formula, n is then the total weight.")
WITNESS = SERVERS.option("SERVER", "A voter that stores no data (repeatable).")
LEARNER = SERVERS.option("SERVER", "A server that does not vote (repeatable).")
DOWN = FAILURES.option(
    "SERVERS", "Failed servers or zones, such as s0,s1, or a file from `etcdctl endpoint health -w json`."
)
SURVIVE = FAILURES.option(
    "LOSS", "The loss to survive: a number of servers, rack, zone, region, zone+2servers, ... (repeatable)."
)
SERVER_FAILURE = FAILURES.option("P", "The probability that a server is down: 0.01, 1%, or 1%,s4=5%.")
ZONE_FAILURE = FAILURES.option(
    "P", "The same for a zone; by name, for a region or rack. Either prints the exact availability."
)
SMALLEST = FAILURES.flag("Find the smallest deployment for --survive.", "--smallest")
MAX_ZONES = FAILURES.option("N", "The zones that --smallest may use. [default: 5]")
REPLACE = CHANGE.option("SERVER", "Replace this server; OLD=NEW names the new server (repeatable).", "--replace")
TO = CHANGE.option("ZONES", "The zones afterwards. A zone with a number keeps its first running servers.")
TO_RULE = CHANGE.option("RULE", "The rule for elections and commits afterwards.")
PROMOTE = CHANGE.option("SERVER", "Make this learner a voter (repeatable).")
NO_JOINT = CHANGE.flag("Allow only changes of one server, as etcd's API does.", "--no-joint")
TEMPORARY = CHANGE.option(
    "ZONES", "A zone, also a new one, for each server that a plan may add for a while; or none. [default: each zone]"
)
PICTURE = o.OUTPUT.option("FILE", "Draw the zones, failed servers and disjoint quorums, as SVG.")

ROLES = ("witness", "learner")

DEPLOYMENT = {"servers", "zones", "weights", "witness", "learner", "down", "survive", "picture"}

OPTIONS_OF = {
    "--smallest": {"survive", "smallest", "max_zones"},
    "a change": DEPLOYMENT | {"replace", "to", "to_rule", "promote", "no_joint", "temporary"},
    "one deployment": DEPLOYMENT | {"server_failure", "zone_failure", "fixed_members"},
    "every size": {"fast_rule", "byzantine", "fixed_members"},
}
"""The options of each question, apart from the rules."""


def prove_quorum(
    rule: Annotated[str | None, RULE] = None,
    election_rule: Annotated[str | None, ELECTION_RULE] = None,
    commit_rule: Annotated[str | None, COMMIT_RULE] = None,
    read_rule: Annotated[str | None, READ_RULE] = None,
    write_rule: Annotated[str | None, WRITE_RULE] = None,
    servers: Annotated[list[str] | None, SIZE] = None,
    zones: Annotated[list[str] | None, ZONES] = None,
    weights: Annotated[str | None, WEIGHTS] = None,
    witness: Annotated[list[str] | None, WITNESS] = None,
    learner: Annotated[list[str] | None, LEARNER] = None,
    down: Annotated[list[str] | None, DOWN] = None,
    survive: Annotated[list[str] | None, SURVIVE] = None,
    server_failure: Annotated[str | None, SERVER_FAILURE] = None,
    zone_failure: Annotated[str | None, ZONE_FAILURE] = None,
    smallest: Annotated[bool, SMALLEST] = False,
    max_zones: Annotated[int | None, MAX_ZONES] = None,
    replace: Annotated[list[str] | None, REPLACE] = None,
    to: Annotated[str | None, TO] = None,
    to_rule: Annotated[str | None, TO_RULE] = None,
    promote: Annotated[list[str] | None, PROMOTE] = None,
    no_joint: Annotated[bool, NO_JOINT] = False,
    temporary: Annotated[str | None, TEMPORARY] = None,
    fast_rule: Annotated[str | None, FAST_RULE] = None,
    byzantine: Annotated[str | None, BYZANTINE] = None,
    fixed_members: Annotated[bool, FIXED_MEMBERS] = False,
    picture: Annotated[Path | None, PICTURE] = None,
    smtlib: Annotated[Path | None, SMTLIB] = None,
    json: o.JsonOption = None,
) -> int:
    """Prove that quorums overlap, and find out which failures a deployment survives.

    With --servers or --zones, it counts the failures after which a deployment can still elect, commit and keep every
    acknowledged write. The deployment must tolerate one failure, unless --survive requires something else. With
    --replace or --to, it finds a safe order of changes and its etcdctl commands, or proves that there is none. All
    this is about sets of servers; `raftproof fault-tolerance` executes the implementation with failed servers.

    --servers, --zones and --down also read the JSON of etcdctl and kubectl, from files or from standard input (-).

    A RULE is a formula or an expression. A formula is arithmetic in n, the number of voters: + - * // %, min, max, and
    'a if n > 3 else b'. Alone, it is proved for every n >= 1, also while a server joins or leaves; or refuted in the
    smallest cluster. An expression nests majority(...), all(...), any(...) and at_least(K, ...) over the names of
    servers and zones; 2*a has weight 2. If a rule breaks Raft, the report has a command that shows a safety violation.

    Without options, it proves the theorems about the functions that the implementation calls: any two quorums share a
    server, 2k+1 servers survive k failures, two zones are never enough, and others.

    Exit codes:
      0  proved: quorums overlap, and every required loss is survived
      1  refuted: the report has a counterexample
      2  invalid options or input files
      3  inconclusive: the search gave up, or Ctrl-C
      4  vacuous: safe only because there never is a quorum

    Examples:
      raftproof prove quorum --servers 6 --survive 2
      raftproof prove quorum --servers members.json --zones nodes.json --down health.json
      raftproof prove quorum --zones 2,2,1 --survive zone
      raftproof prove quorum --zones 2,2,1 --witness s4 --picture zones.svg
      raftproof prove quorum --zones 1,1,1 --server-failure 1% --zone-failure 0.1%
      raftproof prove quorum --zones 1,1,1 --replace s0 --down s0
      raftproof prove quorum --smallest --survive zone+server
      raftproof prove quorum --rule "(2*n)//3 + 1"
      raftproof prove quorum --rule "majority(majority(a,b,c), majority(d,e,f), majority(g,h,i))"
      raftproof prove quorum --zones 2,2,2 --read-rule 3 --write-rule 4
      raftproof prove quorum --rule "(2*n+2)//3" --byzantine "(n-1)//3"
    """
    given = {name: value for name, value in locals().items() if value is not None and value is not False}
    given.pop("json", None)
    given.pop("smtlib", None)
    kinds = ("rule", "election_rule", "commit_rule", "read_rule", "write_rule")
    rules = {name: given.pop(name) for name in kinds if name in given}
    rules |= {name: "n // 2 + 1" for name, text in rules.items() if text.strip() in ("majority", "majority(n)")}
    require_writable(json, picture)
    report = prove_and_export(partial(answer, rules, given), smtlib)
    write_document("proof", report.document, json)
    print_text(report.text, json)
    return EXIT_CODES[report.verdict]


def answer(rules: Mapping[str, Any], options: Mapping[str, Any]) -> ProofReport:
    """Answer the question that some options ask; both have only those that are given. Raises UsageError."""
    if not (rules or options):
        return theorems_report("quorum", prove_quorums())
    question = question_of(rules, options)
    for name in options:
        if name not in OPTIONS_OF[question]:
            owner = next(owner for owner in reversed(OPTIONS_OF) if name in OPTIONS_OF[owner])
            advice = ": give --zones or --servers" if question == "every size" and "zones" in OPTIONS_OF[owner] else ""
            raise UsageError(f"--{name.replace('_', '-')} is for {owner}, not for {question}{advice}")
    if question == "every size":
        return rule_report(check_quorum_rule(**rules, **options))
    if question == "--smallest":
        return smallest_report(smallest_deployment(options.get("survive", ()), options.get("max_zones", 5), **rules))
    options = read_sources(options)
    start = deployment_of(rules, options)
    if question == "a change":
        report = answer_change(start, changed(start, options), options)
    else:
        report = answer_deployment(start, options)
    return add_input_notes(report, options.get("notes", ()))


def answer_deployment(start: Deployment, options: Mapping[str, Any]) -> ProofReport:
    zones = [each.name for each in start.domains_by_name.values() if each.level == "zone"]
    of_servers = parse_probabilities(options.get("server_failure"), start.servers)
    of_zones = parse_probabilities(options.get("zone_failure"), zones)
    # A rule that never has a quorum is reported as vacuous, not as intolerant of failures.
    has_quorums = all(system.is_quorum(start.servers) for system in start.quorums.values())
    result = check_deployment(start, options.get("survive", ["server"] if has_quorums else []), of_servers, of_zones)
    if "picture" in options:
        write_file(options["picture"], deployment_picture(result))
    return deployment_report(result, options.get("conditions", ()))


def answer_change(start: Deployment, end: Deployment, options: Mapping[str, Any]) -> ProofReport:
    temporary = None
    if "temporary" in options:
        temporary = [] if options["temporary"] == "none" else names_in(options["temporary"])
    if temporary and not start.zones:
        raise UsageError("invalid --temporary: without zones, a plan may use one server; expected none")
    joint = "no_joint" not in options and not start.members  # a member list comes from etcd, whose API lacks it
    plan = partial(plan_change, start, end, joint=joint, temporary=temporary)
    result = plan(options.get("survive"))
    # An operator with a failed server or a real cluster must act, even if no plan is as good as asked.
    weaker = None
    if (start.down or start.members) and result.verdict == "refuted":
        weaker = next((each for each in map(plan, (None, ["server"], ())) if each.verdict == "proved"), None)
    if "picture" in options:
        write_file(options["picture"], plan_picture(weaker or result))
    return plan_report(result, weaker)


def question_of(rules: Mapping[str, Any], options: Mapping[str, Any]) -> str:
    if "smallest" in options or (options.keys() == {"survive"} and not rules):
        return "--smallest"
    if not ({"servers", "zones", "weights"} & options.keys() or any(map(names_servers, rules.values()))):
        return "every size"
    return "a change" if {"replace", "to", "to_rule", "promote"} & options.keys() else "one deployment"


def deployment_of(rules: Mapping[str, Any], options: Mapping[str, Any]) -> Deployment:
    zones = {zone: servers for zone, servers in zones_before(options).items() if servers}
    weights = {}
    if "weights" in options:
        numbers = o.parse_weights(options["weights"])
        names = [server for servers in zones.values() for server in servers] or [f"s{n}" for n in range(len(numbers))]
        if len(numbers) != len(names):
            raise UsageError(f"invalid --weights: expected one for each of {len(names)} servers, got {len(numbers)}")
        weights = dict(zip(names, numbers, strict=True))
    later = servers_in(zones_after(options)) - servers_in(zones)
    witnesses, learners = ([each for each in options.get(role, ()) if each not in later] for role in ROLES)
    if "servers" in options:
        zones, weights = {}, weights or dict.fromkeys(zones[ONE_ZONE], 1)
    running = Deployment(zones, **rules, weights=weights, witnesses=witnesses, learners=learners)
    down = (server for name in options["down"] for server in running.servers_of(name))
    return replace(running, down=tuple(dict.fromkeys(down)), members=options.get("members", {}))


def zones_before(options: Mapping[str, Any]) -> Zones:
    """Return the zones, also the empty ones. The servers of --servers are in ONE_ZONE."""
    zones: Zones = options.get("servers") or options.get("zones", {})
    return zones


def zones_after(options: Mapping[str, Any]) -> Zones:
    if "to" not in options:
        return {}
    down = options["down"]
    before = {zone: sorted(servers, key=down.__contains__) for zone, servers in zones_before(options).items()}
    return in_one_zone("--to", options["to"], before) if "servers" in options else read_zones(options["to"], before)


def servers_in(zones: Zones) -> set[str]:
    return {server for servers in zones.values() for server in servers}


def changed(start: Deployment, options: Mapping[str, Any]) -> Deployment:
    """Return the deployment after a change. The servers that stay keep their weights and roles."""
    if "replace" in options:
        if {"to", "to_rule", "promote"} & options.keys():
            raise UsageError("--replace cannot be combined with another change: name the new servers in --to")
        return start.with_replaced(options["replace"], options["successors"])
    promoted = options.get("promote", ())
    for server in promoted:
        if server not in start.learners:
            raise UsageError(f"invalid --promote {server}: expected a server that is given as --learner")
    zones = zones_after(options) or start.zones
    rules: dict[str, Any] = {}
    if "to_rule" in options:
        rules = {"rule": options["to_rule"], "election_rule": None, "commit_rule": None}
    servers = servers_in(zones)
    if not zones:
        servers = {*start.servers} if start.weights else {*Deployment(rule=options["to_rule"]).servers}
    weights = {server: weight for server, weight in start.weights.items() if server in servers}
    if "servers" in options and zones:
        zones, weights = {}, {server: weights.get(server, 1) for server in zones[ONE_ZONE]}
    return replace(
        start,
        zones=zones,
        weights=weights,
        down=[server for server in start.down if server in servers],
        witnesses=[server for server in options.get("witness", ()) if server in servers],
        learners=[server for server in options.get("learner", ()) if server in servers and server not in promoted],
        **rules,
    )


def parse_probabilities(text: str | None, names: Sequence[str]) -> dict[str, str] | None:
    """Return a probability for each name, from a list such as 1%,s4=5%."""
    if text is None:
        return None
    items = [item.strip().rpartition("=") for item in text.split(",")]
    given = {name: probability for name, _, probability in items}
    if len(given) < len(items):
        raise UsageError(f"invalid probabilities {text!r}: expected one for all, and others by name, such as 1%,s4=5%")
    return dict.fromkeys(names, given.pop("", "0")) | given
