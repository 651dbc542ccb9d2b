"""Parse the output of `etcdctl member list`, `etcdctl endpoint health` and `kubectl get nodes`.

A file may contain several outputs in any order, mixed with the messages that these tools write to standard error.
"""

import json
import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Annotated, Any

import msgspec

from raftproof.errors import UsageError
from raftproof.wording import printable

EXPECTED = (
    "expected the output of `etcdctl member list -w json`, `etcdctl endpoint health -w json` "
    "or `kubectl get nodes -o json`"
)

HARMLESS_LINE = re.compile(
    r"Error: +unhealthy cluster|command terminated with exit code|Default(ed|ing) container|Unable to use a TTY"
    r"|(?i:warning)|[IWE]\d{4} \d\d:|\d{4}[-/]\d\d[-/]\d\d[ T]"
)
"""Log lines. Any other message may mean that one of several commands has failed, so it must not be skipped."""

HEALTH_LINE = re.compile(r"(\S+) is (healthy|unhealthy): (.*)")
NEXT_LINE = re.compile(r"\S[^\r\n]*")
MAX_QUOTED_CHARACTERS = 80

Url = Annotated[str, msgspec.Meta(pattern=r"^[!-~]+\Z")]


class ListedMember(msgspec.Struct):
    """An entry of `member list`. The id is a string with --hex, and etcdctl omits empty fields."""

    id: int | str = msgspec.field(name="ID")
    name: str = ""
    peer_urls: tuple[Url, ...] | None = msgspec.field(name="peerURLs", default=None)
    client_urls: tuple[Url, ...] | None = msgspec.field(name="clientURLs", default=None)
    is_learner: bool = msgspec.field(name="isLearner", default=False)

    def __post_init__(self) -> None:
        if not re.fullmatch("[0-9a-f]{1,16}", self.hex_id):
            raise ValueError("expected a member ID of 64 bits")

    @property
    def hex_id(self) -> str:
        return f"{self.id:x}" if isinstance(self.id, int) else self.id.lower().removeprefix("0x").lstrip("0")


class MemberListing(msgspec.Struct):
    """The output of `member list`."""

    members: list[ListedMember]


class EndpointHealth(msgspec.Struct):
    """An entry of `endpoint health`."""

    endpoint: Url
    health: bool
    error: str = ""

    @property
    def is_learner(self) -> bool:
        return "not supported for learner" in self.error

    @property
    def has_alarm(self) -> bool:
        return self.error.startswith("Active Alarm")

    @property
    def is_running(self) -> bool:
        """Whether the server answered. Learners refuse the check, and one alarm makes every member unhealthy."""
        return self.health or self.is_learner or self.has_alarm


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
    """The contents of all input files. A later entry for an endpoint or a node replaces an earlier entry."""

    members: list[ListedMember] = field(default_factory=list)
    health: dict[str, EndpointHealth] = field(default_factory=dict)
    nodes: dict[str, KubernetesNode] = field(default_factory=dict)

    def read(self, content: bytes, source: str) -> None:
        """Add the outputs in one file. Raises UsageError, which names the file as `source`."""
        try:
            documents = list(split_documents(content.decode(json.detect_encoding(content))))
            if not documents:
                raise ValueError(f"it {'contains only log lines' if content.strip() else 'is empty'}; {EXPECTED}")
            for document in documents:
                self._add(document)
        except json.JSONDecodeError as error:
            place = f"line {error.lineno}, column {error.colno}"
            raise UsageError(f"cannot read {source}: malformed or incomplete JSON at {place}") from None
        except (UnicodeError, RecursionError):
            raise UsageError(f"cannot read {source}: {EXPECTED}") from None
        except (ValueError, msgspec.ValidationError) as error:
            raise UsageError(f"cannot read {source}: {printable(str(error))}") from None

    def _add(self, document: object) -> None:
        match document:
            case [] | {"members": []} | {"items": []}:
                raise ValueError("the list is empty; expected at least one member, endpoint or node")
            case {"members": _}:
                if self.members:
                    raise ValueError("found a second member list; expected the members of one cluster")
                self.members = msgspec.convert(document, MemberListing).members
                if len({member.hex_id for member in self.members}) < len(self.members):
                    raise ValueError("two members have the same ID")
            case [{"endpoint": _}, *_]:
                self.health |= {check.endpoint: check for check in msgspec.convert(document, list[EndpointHealth])}
            case {"items": _}:
                self.nodes |= {node.metadata.name: node for node in msgspec.convert(document, NodeListing).items}
            case {"kind": "Node"}:
                self._add({"items": [document]})
            case _:
                raise ValueError(f"unknown kind of JSON document; {EXPECTED}")


def split_documents(text: str) -> Iterator[object]:
    """Yield the JSON documents in a text, without log lines. Raises ValueError."""
    # With --hex, some versions of etcdctl misspell a key, and print the term in hexadecimal without quotes.
    text = re.sub(r'("raft_term":)([0-9]*[a-f][0-9a-f]*)', r'\1"\2"', text).replace('"clientURLS"', '"clientURLs"')
    position = 0
    while line := NEXT_LINE.search(text, position):
        position = line.end()
        if not line[0].startswith(("{", "[{")) and (check := HEALTH_LINE.match(line[0])):
            error = check[3].removeprefix("failed to commit proposal: ")
            yield [{"endpoint": check[1], "health": check[2] == "healthy", "error": error}]
        elif line[0].startswith(("{", "[")):
            document, position = json.JSONDecoder().raw_decode(text, line.start())
            if not (isinstance(document, dict) and {"level", "msg"} <= document.keys()):
                yield document
        elif not HARMLESS_LINE.match(line[0]):
            number = text.count("\n", 0, position) + 1
            raise ValueError(f"line {number} is {line[0][:MAX_QUOTED_CHARACTERS]!r}; {EXPECTED}")
