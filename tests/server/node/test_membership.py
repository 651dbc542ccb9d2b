"""A membership change that could cost the quorum is refused with the members that cause the refusal."""

import pytest

from raftimpl.core.types import Configuration, JointChange
from raftserver.node import Member, Reason, RequestRefusedError, membership
from raftserver.node.membership import MembershipView, require_quorum_after


def view_of(voters: str, *learners: str) -> MembershipView:
    """Return the view of the first voter. The learners will become voters; one without a name has never started."""
    names = [*voters, *learners]
    members = {number: Member(number, 10 + number, name, (f"http://h{number}:1",)) for number, name in enumerate(names)}
    configuration = Configuration(frozenset(range(len(voters))), frozenset(range(len(voters), len(names))))
    return MembershipView(0, configuration, members)


def add(view: MembershipView, *connected: int) -> None:
    require_quorum_after(view, membership.addition(view, 99, ("http://new:1",), False, 1), connected)


@pytest.mark.parametrize(
    ("view", "reason", "blamed"),
    [
        (view_of("a", ""), Reason.TOO_FEW_STARTED, "the never started member b at http://h1:1 (a future voter)"),
        (view_of("a", "late"), Reason.TOO_FEW_CONNECTED, "late (a future voter)"),
        (view_of("abc"), Reason.TOO_FEW_CONNECTED, "b, c"),
    ],
)
def test_a_refused_addition_names_the_absent_members(view: MembershipView, reason: Reason, blamed: str) -> None:
    with pytest.raises(RequestRefusedError) as refusal:
        add(view, 0)
    assert (refusal.value.reason, refusal.value.detail) == (reason, f"first start or remove {blamed}")


def test_a_member_that_never_started_blocks_only_an_addition_that_would_need_it() -> None:
    add(view_of("abc", ""), 0, 1, 2)
    with pytest.raises(RequestRefusedError, match=r"remove c, the never started member d at"):
        add(view_of("abc", ""), 0, 1)


def test_a_refused_removal_names_the_unreachable_voters_that_would_remain() -> None:
    view = view_of("abc", "")
    for change in (membership.removal(view, "b"), JointChange(frozenset(), frozenset({1}))):
        with pytest.raises(RequestRefusedError, match=r"first start or remove c$"):
            require_quorum_after(view, change, {0, 1})


def test_removing_the_last_voter_blames_no_other_member() -> None:
    with pytest.raises(RequestRefusedError, match="a is the only voter"):
        membership.removal(view_of("a", ""), "a")
    with pytest.raises(RequestRefusedError, match="removes every voter"):
        membership.joint_change(view_of("ab"), {}, ["a", "b"], 1.0)
