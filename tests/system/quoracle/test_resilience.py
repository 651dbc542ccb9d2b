"""Resilience against the package of Whittaker et al., "Read-Write Quorum Systems Made Practical"."""

import json
import subprocess
from pathlib import Path
from random import Random

import pytest

from examples.libraries.toolchains import UnavailableError, python_command
from raftproof.proving import Deployment, check_deployment
from tests.checker.proving.quorum.brute_force import Tree, text_of
from tests.support.sizes import sized


def random_tree(random: Random, names: list[str], depth: int) -> Tree:
    """Each name is used once; a list may have it several times."""
    parts = [
        (
            random.choice((1, 1, 1, 2)),
            random_tree(random, names, depth - 1) if depth and random.random() < 0.6 else names.pop(),
        )
        for _ in range(random.randint(2, 3))
    ]
    return random.randint(1, sum(weight for weight, _ in parts)), parts


@pytest.mark.slow
def test_random_expressions() -> None:
    try:
        command = python_command(Path(__file__).with_name("resilience.py"))
    except UnavailableError as error:
        pytest.skip(str(error))
    random = Random(1)
    trees = [
        random_tree(random, list("abcdefghi") if number % 2 else random.choices("abcdefg", k=9), 1)
        for number in range(sized(20, 200))
    ]
    theirs = json.loads(subprocess.check_output(command, input=json.dumps(trees), text=True))
    assert [check_deployment(Deployment(rule=text_of(tree))).resilience["commit"] for tree in trees] == theirs
    assert len(set(theirs)) >= 4
