"""Read expressions as JSON, and print the resilience of each by Quoracle."""

import json
import sys
from unittest.mock import Mock

sys.modules["matplotlib"] = sys.modules["matplotlib.pyplot"] = Mock()  # only its pictures need these

from quoracle import Node, choose  # noqa: E402


def expression(tree, nodes):
    if isinstance(tree, str):
        return nodes.setdefault(tree, Node(tree))
    threshold, parts = tree
    return choose(threshold, [expression(part, nodes) for weight, part in parts for _ in range(weight)])


print(json.dumps([expression(tree, {}).resilience() for tree in json.load(sys.stdin)]))
