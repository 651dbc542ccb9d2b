"""Every lower bound is tried: by `make release`, or because it is the version that all tests use."""

import re

from packaging.utils import canonicalize_name
from packaging.version import Version

from tests.conftest import ROOT
from tests.system.lower_bounds import lower_bound, requirements

TRIED, LOCKED = requirements()


def test_the_bounds_that_no_release_tries_are_the_locked_versions() -> None:
    locked = dict(re.findall(r"(?m)^(\S+)==(\S+)", (ROOT / "constraints.txt").read_text(encoding="utf-8")))
    bounded = [requirement for requirement in LOCKED if requirement.specifier]  # type stubs have no bound
    expected = {requirement: locked[canonicalize_name(requirement.name)] for requirement in bounded}
    to_raise = {wanted.name: new for wanted, new in expected.items() if Version(lower_bound(wanted)) != Version(new)}
    assert not to_raise


def test_all_distributions_give_a_dependency_the_same_bound() -> None:
    bounds = {(requirement.name, lower_bound(requirement)) for requirement in TRIED}
    assert len(bounds) == len(dict(bounds))
