"""Parse the output of `etcdctl member list`, `endpoint health` and `endpoint status`, and of `kubectl get nodes`.

A file may contain several outputs in any order, mixed with the messages that these tools write to standard error.
`pasted` separates the outputs, and converts text and tables to the JSON that this module reads.
"""

import json
import re
from dataclasses import dataclass, field
from typing import Annotated, Any

import msgspec

from raftproof.cli.prove_quorum.pasted import EXPECTED, PastedText
from raftproof.errors import UsageError

ZONE_LABEL = "topology.kubernetes.io/zone"
REGION_LABEL = "topology.kubernetes.io/region"

REMARKS = {"failureLine", "signOfCheck"}
"""The documents that say nothing about any particular member."""

ALARM_NAMES = {1: "NOSPACE", 2: "CORRUPT"}

NO_LEADER = "etcdserver: no leader"
STATUS_ALARM = re.compile(r"(?:memberID: ?\d+ +)?alarm: ?(\w+)")

Url = Annotated[str, msgspec.Meta(pattern=r"^[!-~]+\Z")]


def hexadecimal(etcd_id: int | str) -> str:
    """Return an id as etcdctl's tables show it, or "" for the id 0. In JSON, only --hex prints ids as strings."""
    digits = f"{etcd_id:x}" if isinstance(etcd_id, int) else etcd_id.lower().removeprefix("0x")
    return digits.lstrip("0")


class ResponseHeader(msgspec.Struct):
    """The cluster and the member that have answered a request."""

    cluster_id: int | str = 0
    member_id: int | str = 0


class ListedMember(msgspec.Struct):
    """An entry of `member list`. The id is a string with --hex, and etcdctl omits empty fields."""

    id: int | str = msgspec.field(name="ID")
    name: str = ""
    peer_urls: tuple[Url, ...] | None = msgspec.field(name="peerURLs", default=None)
    client_urls: tuple[Url, ...] | None = msgspec.field(name="clientURLs", default=None)
    is_learner: bool | None = msgspec.field(name="isLearner", default=None)

    def __post_init__(self) -> None:
        if not re.fullmatch("[0-9a-f]{1,16}", self.hex_id):
            raise ValueError("expected a member ID of 64 bits")

    @property
    def hex_id(self) -> str:
        return hexadecimal(self.id)


class MemberListing(msgspec.Struct):
    """The output of `member list`."""

    members: list[ListedMember]
    header: ResponseHeader = msgspec.field(default_factory=ResponseHeader)


class ActiveAlarm(msgspec.Struct):
    """An entry of `alarm list`, with the number of its type."""

    alarm: int


class AlarmListing(msgspec.Struct):
    """The output of `alarm list`, if there are alarms."""

    alarms: list[ActiveAlarm]


class EndpointHealth(msgspec.Struct):
    """An entry of `endpoint health`, or an endpoint whose status could not be read."""

    endpoint: Url
    health: bool
    error: str = ""

    @property
    def is_learner(self) -> bool:
        return "not supported for learner" in self.error

    @property
    def alarms(self) -> list[str]:
        """The names of the active alarms, such as NOSPACE."""
        _, has_alarm, names = self.error.partition("Active Alarm")
        return (re.findall("[A-Z]{2,}", names) or ["UNKNOWN"]) if has_alarm else []

    @property
    def is_running(self) -> bool:
        """Whether the server answered. Learners refuse the check, and one alarm makes every member unhealthy."""
        return self.health or self.is_learner or bool(self.alarms)


class MemberStatus(msgspec.Struct, rename="camel"):
    """What a member says about itself.

    Attributes:
        leader: The id of the leader, or 0 if the member knows no leader. It is None for a follower in etcdctl's text
            and tables, which do not say whom a member follows.
    """

    header: ResponseHeader
    version: str = ""
    leader: int | str | None = 0
    term: int | str = msgspec.field(name="raftTerm", default=0)
    index: int = msgspec.field(name="raftIndex", default=0)
    applied_index: int | None = msgspec.field(name="raftAppliedIndex", default=None)
    is_learner: bool = False
    errors: list[str] = []

    def __post_init__(self) -> None:
        if not self.member_id:
            raise ValueError("expected a member_id in the header")

    @property
    def member_id(self) -> str:
        return hexadecimal(self.header.member_id)

    @property
    def leader_id(self) -> str:
        return hexadecimal(self.leader or 0)

    @property
    def has_no_leader(self) -> bool:
        return (self.leader is not None and not self.leader_id) or any(NO_LEADER in error for error in self.errors)

    @property
    def other_errors(self) -> list[str]:
        """The errors that are neither an alarm nor the lack of a leader."""
        remainders = (STATUS_ALARM.sub("", error).replace(NO_LEADER, "").strip(", ") for error in self.errors)
        return list(filter(None, remainders))


class EndpointStatus(msgspec.Struct, rename="pascal"):
    """An entry of `endpoint status`."""

    endpoint: Url
    status: MemberStatus


class NodeMetadata(msgspec.Struct):
    """The name and the labels of a Kubernetes node."""

    name: str
    labels: dict[str, str] = {}


class NodeConditions(msgspec.Struct):
    """The parts of a node's status that say where the node is and whether it runs."""

    addresses: list[dict[str, str]] = []
    conditions: list[dict[str, Any]] = []


class KubernetesNode(msgspec.Struct):
    """An item of `kubectl get nodes`."""

    metadata: NodeMetadata
    status: NodeConditions = msgspec.field(default_factory=NodeConditions)
    kind: str = "Node"

    def __post_init__(self) -> None:
        if self.kind != "Node":
            raise ValueError(f"expected a Node, got a {self.kind}")

    @property
    def hosts(self) -> set[str]:
        """All names and addresses of the node."""
        addresses = (entry.get("address", "") for entry in self.status.addresses)
        hostname = self.metadata.labels.get("kubernetes.io/hostname", "")
        return {host.lower() for host in (self.metadata.name, hostname, *addresses) if host}

    @property
    def is_ready(self) -> bool | None:
        """The Ready condition, if there is one. Its status is "Unknown" when the node has stopped reporting."""
        conditions = self.status.conditions
        return next((entry.get("status") == "True" for entry in conditions if entry.get("type") == "Ready"), None)

    def has_role(self, role: str) -> bool:
        labels = self.metadata.labels
        is_labelled = labels.get(f"node-role.kubernetes.io/{role}", "false") != "false"
        return is_labelled or labels.get("kubernetes.io/role") == role

    def topology(self, level: str) -> str:
        """Return the "zone" or "region" from the current label or the deprecated label; empty without either."""
        labels = self.metadata.labels
        deprecated = labels.get(f"failure-domain.beta.kubernetes.io/{level}", "")
        return labels.get(f"topology.kubernetes.io/{level}") or deprecated


class NodeListing(msgspec.Struct):
    """The output of `kubectl get nodes`."""

    items: list[KubernetesNode]


@dataclass
class ClusterDocuments:
    """The contents of all input files. A later entry for a node replaces an earlier entry.

    Attributes:
        headers: The headers of the member lists. Only JSON has them.
        status_failures: The endpoints that did not answer `endpoint status`.
        alarm_lines: The output of `alarm list`.
        failure_line: A message such as "Error: unhealthy cluster", which says that a check has failed, but not where.
        signs_of_checks: Evidence that a check was run, whose output may be missing: "health" or "status" for the
            command line, and "warning" for a log line about a failed request.
    """

    members: list[ListedMember] = field(default_factory=list)
    headers: list[ResponseHeader] = field(default_factory=list)
    health: list[EndpointHealth] = field(default_factory=list)
    endpoint_statuses: list[EndpointStatus] = field(default_factory=list)
    status_failures: list[EndpointHealth] = field(default_factory=list)
    nodes: dict[str, KubernetesNode] = field(default_factory=dict)
    alarm_lines: list[str] = field(default_factory=list)
    failure_line: str = ""
    signs_of_checks: set[str] = field(default_factory=set)

    @property
    def statuses(self) -> list[MemberStatus]:
        return [entry.status for entry in self.endpoint_statuses]

    @property
    def has_checks(self) -> bool:
        """Whether the health or the status of any endpoint was requested."""
        return bool(self.health or self.endpoint_statuses or self.status_failures)

    @property
    def cluster_ids(self) -> set[str]:
        headers = (*self.headers, *(status.header for status in self.statuses))
        return {hexadecimal(header.cluster_id) for header in headers} - {""}

    @property
    def mentioned_ids(self) -> set[str]:
        """The ids of the members that have answered a request, or that another member follows."""
        ids = {hexadecimal(header.member_id) for header in self.headers}
        ids |= {member_id for status in self.statuses for member_id in (status.member_id, status.leader_id)}
        return ids - {""}

    @property
    def alarms(self) -> list[str]:
        """The names of the active alarms, such as NOSPACE."""
        texts = [*self.alarm_lines, *(error for status in self.statuses for error in status.errors)]
        names = {name for text in texts for name in STATUS_ALARM.findall(text)}
        return sorted(names.union(*(check.alarms for check in self.health)))

    def read(self, content: bytes, source: str) -> None:
        """Add the outputs in one file. Raises UsageError, which names the file as `source`."""
        try:
            documents = list(PastedText(content.decode(json.detect_encoding(content))).documents())
            if all(isinstance(document, dict) and REMARKS & document.keys() for document in documents):
                raise ValueError(
                    f"it {'contains only log lines or commands' if content.strip() else 'is empty'}; {EXPECTED}"
                )
            for document in documents:
                self._add(document)
        except json.JSONDecodeError as error:
            place = f"line {error.lineno}, column {error.colno}"
            raise UsageError(f"cannot read {source}: malformed or incomplete JSON at {place}") from None
        except (UnicodeError, RecursionError):
            raise UsageError(f"cannot read {source}: {EXPECTED}") from None
        except (ValueError, msgspec.ValidationError) as error:
            raise UsageError(f"cannot read {source}: {error}") from None

    def _add(self, document: object) -> None:
        match document:
            case [] | {"members": []} | {"items": []}:
                raise ValueError("the list is empty; expected at least one member, endpoint or node")
            case {"members": _}:
                self._add_members(msgspec.convert(document, MemberListing))
            case [{"endpoint": _}, *_]:
                self.health += msgspec.convert(document, list[EndpointHealth])
            case [{"Endpoint": _}, *_]:
                self.endpoint_statuses += msgspec.convert(document, list[EndpointStatus])
            case {"items": _}:
                self.nodes |= {node.metadata.name: node for node in msgspec.convert(document, NodeListing).items}
            case {"kind": "Node"}:
                self._add({"items": [document]})
            case _:
                self._add_sign_of_trouble(document)

    def _add_sign_of_trouble(self, document: object) -> None:
        match document:
            case {"statusFailure": failure}:
                self.status_failures.append(msgspec.convert(failure, EndpointHealth))
            case {"alarmLine": str(line)}:
                self.alarm_lines.append(line)
            case {"alarms": _}:
                alarms = msgspec.convert(document, AlarmListing).alarms
                self.alarm_lines += [f"alarm:{ALARM_NAMES.get(active.alarm, 'UNKNOWN')}" for active in alarms]
            case {"failureLine": str(line)}:
                self.failure_line = line
            case {"signOfCheck": str(sign)}:
                self.signs_of_checks.add(sign)
            case _:
                raise ValueError(f"unknown kind of JSON document; {EXPECTED}")

    def _add_members(self, listing: MemberListing) -> None:
        """Add a member list. Operators often paste the same list twice, for example as text and as a table."""
        roles = {member.hex_id: bool(member.is_learner) for member in listing.members}
        if len(roles) < len(listing.members):
            raise ValueError("two members have the same ID")
        if self.members and roles != {member.hex_id: bool(member.is_learner) for member in self.members}:
            raise ValueError("found a second member list with other members; expected the members of one cluster")
        self.members = listing.members
        self.headers.append(listing.header)
