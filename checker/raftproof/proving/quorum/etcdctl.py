"""A plan as requests to etcd: which requests etcd would refuse, and a shell script that sends them.

etcd checks each request in `mayAddMember`, `mayPromoteMember` and `mayRemoveMember`. Every stage of a safe plan has a
running majority, which is all that a promotion or a removal needs, so only `member add` can be refused permanently.
The script retries the refusals that end by themselves: a learner has not caught up, or a peer has been connected for
less than five seconds. Its shell functions are in etcdctl.sh.
"""

import re
import shlex
from collections.abc import Collection, Iterator, Mapping, Sequence
from importlib.resources import files
from itertools import pairwise
from typing import Literal, NamedTuple

from raftproof.common.wording import listed
from raftproof.proving.quorum.deployments import Deployment
from raftproof.quorum_rules.systems import majority_of


class MemberRequest(NamedTuple):
    """A subcommand of `etcdctl member`, and the members before it. A server is always added as a learner."""

    action: Literal["add", "promote", "remove"]
    server: str
    zone: str
    voters: tuple[str, ...]
    learners: tuple[str, ...]


class EtcdRefusal(NamedTuple):
    """Why etcd with its default settings refuses a request, however often the request is repeated."""

    reason: str
    remedy: str
    only_older_versions: bool = False


def is_like_etcd(deployment: Deployment) -> bool:
    """Return whether all quorums are plain majorities."""
    majority = majority_of(*deployment.voters)
    sizes = [(system.threshold, system.weights) for system in deployment.quorums.values()]
    is_raft = deployment.quorums.keys() == {"election", "commit"} and not deployment.witnesses
    return is_raft and all(size == (majority.threshold, majority.weights) for size in sizes)


def is_expressible(path: Sequence[Deployment], end: Deployment) -> bool:
    """Return whether etcd's API has all steps: it offers no joint consensus, and cannot demote a voter."""
    is_single = all(len({*before.voters} ^ {*after.voters}) == 1 for before, after in pairwise(path))
    return is_single and all(map(is_like_etcd, path)) and not {*path[0].voters} & {*end.learners}


def member_requests(start: Deployment, stages: Sequence[Deployment], end: Deployment) -> list[MemberRequest]:
    """Return the requests for the stages of a plan; none if etcd's API cannot express the plan."""
    if not is_expressible([start, *stages], end):
        return []
    requests = []
    voters, learners = list(start.voters), list(start.learners)

    def send(action: Literal["add", "promote", "remove"], server: str, zone: str = "") -> None:
        requests.append(MemberRequest(action, server, zone, tuple(voters), tuple(learners)))
        if action != "add":
            (voters if server in voters else learners).remove(server)
        if action != "remove":
            (learners if action == "add" else voters).append(server)

    # Old learners leave first and permanent learners join last, because etcd allows only one learner at a time.
    leaving = [server for server in start.learners if server not in end.servers]
    for server in leaving:
        send("remove", server)
    for after in stages:
        (server,) = {*voters} ^ {*after.voters}
        if server not in voters + learners:
            send("add", server, after.zone_of(server))
        send("remove" if server in voters else "promote", server)
    for server in end.learners:
        if server not in learners:
            send("add", server, end.zone_of(server))
    return requests


def refusal_to_add(
    server: str, voters: Collection[str], learners: Sequence[str], start: Deployment
) -> EtcdRefusal | None:
    """Return why etcd refuses to add a learner to these members, in a plan that begins with `start`."""
    # A cluster that starts with several learners must have a raised --max-learners.
    if len(learners) >= max(1, len(start.learners)):
        return EtcdRefusal(
            f"etcd refuses to add {server}, because it allows no further learner besides {listed(learners)}",
            f"Promote {learners[0]}, or leave it out of the new members.",
        )
    down = [voter for voter in voters if voter in start.down]
    if not down:
        return None
    refuses = f"refuses to add {server} while {listed(down)} {'is' if len(down) == 1 else 'are'} down"
    remedy = f"Bring {listed(down)} back first, or ask for a plan that removes or replaces every failed voter."
    if 2 * (len(voters) - len(down)) <= len(voters) + 1:
        return EtcdRefusal(f"etcd {refuses}", remedy)
    # Newer releases need contact only with a majority of the enlarged cluster, instead of with every voter.
    return EtcdRefusal(f"older etcd (before 3.5.30, or 3.6.0 to 3.6.10) {refuses}", remedy, only_older_versions=True)


def find_refusal(requests: Sequence[MemberRequest], start: Deployment) -> EtcdRefusal | None:
    """Return the first refusal by all versions of etcd, or else the first refusal by older versions."""
    additions = (request for request in requests if request.action == "add")
    refusals = (refusal_to_add(request.server, request.voters, request.learners, start) for request in additions)
    return min(filter(None, refusals), key=lambda refusal: refusal.only_older_versions, default=None)


def etcdctl_script(requests: Sequence[MemberRequest], start: Deployment, end: Deployment) -> list[str] | None:
    """Return the lines of a POSIX shell script; None without requests, or if every version of etcd refuses one."""
    refusal = find_refusal(requests, start)
    if not requests or (refusal and not refusal.only_older_versions):
        return None
    return [
        "#!/bin/sh",
        *files(__package__).joinpath("etcdctl.sh").read_text(encoding="utf-8").splitlines(),
        "# ---- The plan ----",
        *([f"# Note: {refusal.reason}."] if refusal else []),
        *membership_checks(start, {name: member.id for name, member in start.members.items()}),
        shlex.join(["check_running", *(voter for voter in start.voters if voter not in start.down)]),
        *request_lines(requests, start),
        *membership_checks(end, {}),
    ]


def membership_checks(deployment: Deployment, ids: Mapping[str, str]) -> Iterator[str]:
    """Yield the script's checks of the members. Unlike names, `ids` also detect another cluster or a new member."""
    for role, servers in (("voters", deployment.voters), ("learners", deployment.learners)):
        yield shlex.join(["check_members", role, *(ids.get(server, server) for server in servers)])


def request_lines(requests: Sequence[MemberRequest], start: Deployment) -> Iterator[str]:
    """Yield the etcdctl commands. They go to the running voter that stays longest, never to the one being removed."""
    endpoint = None
    urls = [url for member in start.members.values() for url in member.peer_urls]
    scheme = urls[0].partition(":")[0] if urls else "https"
    for position, (action, server, zone, voters, _) in enumerate(requests):
        if endpoint in (None, server):
            leaving = [request.server for request in requests[position:] if request.action == "remove"]
            running = (voter for voter in voters if voter not in start.down)
            endpoint = max(running, key=lambda voter: [*leaving, voter].index(voter))
            yield shlex.join(["connect", endpoint])
        if action == "add":
            yield shlex.join(["add_learner", server, peer_url(server, scheme)])
            yield f"# Start {server}{zone and f' in {zone}'}, without data, with the settings that add_learner prints."
            yield shlex.join(["wait_for", server])
            continue
        if server in voters and server not in start.down:
            yield shlex.join(["hand_over", server, str(endpoint)])
        yield shlex.join([action, server])


def peer_url(server: str, scheme: str) -> str:
    """Guess the peer URL of a new server from its name, which may be an address.

    >>> [peer_url(name, "https") for name in ("s3", "10.0.0.4:7001", "fd00::4")]
    ['https://s3:2380', 'https://10.0.0.4:7001', 'https://[fd00::4]:2380']
    """
    if "://" in server:
        return server
    if server.count(":") > 1 and "[" not in server:
        server = f"[{server}]"
    return f"{scheme}://{server}" if re.search(r":\d+$", server) else f"{scheme}://{server}:2380"
