"""The commands that carry out a plan in a cluster of etcd, or of our servers."""

from collections.abc import Iterator
from itertools import pairwise

from raftproof.prove.quorum.deployments import Deployment
from raftproof.prove.quorum.plans import PlanResult, placed
from raftproof.prove.quorum.systems import majority_of

MEMBER_ID = """id_of() { etcdctl member list | awk -F', ' -v name="$1" '$3 == name { print $1 }'; }"""


def etcdctl_commands(result: PlanResult) -> list[str] | None:
    """Return the lines of a shell script for the plan of a result; None if there is none, or if etcd cannot do it."""
    if result.plan is None or any(server in result.start.voters for server in result.end.learners):
        return None
    path = [result.start, *(stage.deployment for stage in result.plan.stages)]
    changes = [{*before.voters} ^ {*after.voters} for before, after in pairwise(path)]
    if not all(map(is_like_etcd, path)) or any(len(servers) != 1 for servers in changes):
        return None
    # First, because etcd allows only one learner by default.
    leaving = [server for server in result.start.learners if server not in result.end.servers]
    lines = [MEMBER_ID, *map(removal, leaving)]
    for (server,), after in zip(changes, path[1:], strict=True):
        if server not in after.voters:
            lines.append(removal(server))
            continue
        if server not in result.start.learners:
            lines += addition(server, after)
        lines.append(f'until etcdctl member promote "$(id_of {server})"; do sleep 1; done')
    for server in result.end.learners:
        lines += () if server in result.start.learners else addition(server, result.end)
    return lines


def is_like_etcd(deployment: Deployment) -> bool:
    """Return whether all quorums are plain majorities."""
    majority = majority_of(*deployment.voters)
    sizes = [(system.threshold, system.weights) for system in deployment.quorums.values()]
    is_raft = deployment.quorums.keys() == {"election", "commit"} and not deployment.witnesses
    return is_raft and all(size == (majority.threshold, majority.weights) for size in sizes)


def removal(server: str) -> str:
    return f'etcdctl member remove "$(id_of {server})"'


def addition(server: str, deployment: Deployment) -> Iterator[str]:
    yield f"etcdctl member add {server} --learner --peer-urls=https://{server}:2380"
    yield f"# Start {placed(server, deployment)}, without data, with the settings that this has printed."
