"""Options whose text has a form of its own: sizes, lists, quorum rules."""

from collections.abc import Callable

import pytest

from raftproof.cli import options
from raftproof.cli.prove.quorum.member_and_node_lists import ClusterDocuments
from raftproof.cli.prove.quorum.server_options import add_inventory
from raftproof.common.errors import RaftproofError
from raftproof.quorum_rules.rule_text import RuleText
from tests.checker.cli.prove.test_prove_inventory import MEMBER_TABLE, MEMBER_TEXT
from tests.conftest import ROOT
from tests.support.fuzzing import fuzz


def evaluated(text: str) -> None:
    rule = RuleText(text)
    for servers in range(1, 20):
        rule(servers)


OPTIONS: dict[str, tuple[Callable[[str], object], tuple[bytes, ...]]] = {
    "rule": (evaluated, (b"n // 2 + 1", b"max(1, (2*n) % 3) if n > 3 and not n == 5 else -n + 7")),
    "memory": (options.parse_memory, (b"500M", b"1.5GiB", b"2k")),
    "candidates": (lambda text: options.parse_candidates(text, ["s0", "s1"]), (b"2:s1,3:0",)),
    "directed cut": (lambda text: options.parse_directed_cut(text, ["s0", "s1", "s2"]), (b"s0-s1,0>2,2->1",)),
    "cut": (lambda text: options.parse_cut(text, ["s0", "s1", "s2"]), (b"s0-s1,0-2",)),
    "weights": (options.parse_weights, (b"3,1,1,1",)),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", OPTIONS)
def test_option_values(name: str) -> None:
    read, samples = OPTIONS[name]
    fuzz(lambda data: read(data.decode(errors="surrogateescape")), samples, (RaftproofError, ZeroDivisionError))


def test_the_output_of_etcdctl_and_kubectl() -> None:
    def read(data: bytes) -> None:
        add_inventory({"down": [], "successors": {}}, ClusterDocuments({"input": data.decode(errors="replace")}))

    members, nodes = [path.read_bytes() for path in sorted((ROOT / "examples" / "inventory").iterdir())]
    fuzz(read, (members, members + nodes, MEMBER_TEXT.encode(), MEMBER_TABLE.encode()), (RaftproofError,))
