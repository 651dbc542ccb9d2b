"""The list of all duties: the actions that Raft requires of a server, such as campaigning at an election timeout.

Many duties test a library for something that our liveness proof states as a lemma about our own Raft. This module also
lists the lemmas that have no such test, with the reasons.
"""

from collections.abc import Mapping

from raftproof.judging.adapter.duties import elections, replication, requests, timers, transfers
from raftproof.judging.adapter.duties.definition import Duty

DUTIES: Mapping[str, Duty] = {
    value.name: value
    for module in (elections, timers, replication, requests, transfers)
    for value in vars(module).values()
    if isinstance(value, Duty)
}
"""The duties by name, in the order of their definitions."""

COMMON_DUTIES = (
    "campaign-at-timeout",
    "adopt-a-newer-term",
    "time-out",
    "acknowledge-all-entries",
    "back-off",
    "commit-in-time",
    "append-writes",
)
"""The duties that very different designs have in common. The templates and `raftproof.testing` promise them."""

STEP_LEMMAS_WITHOUT_DUTY: Mapping[str, tuple[str, ...]] = {
    "A guard or a safety property checks the step lemma already.": (
        "log_is_well_formed",
        "restarts_as_follower",
        "campaigns_once_a_term",
        "tells_its_term",
        "keeps_its_entries",
        "only_leaders_append",
        "strangers_only_follow",
        "learners_wait_until_asked",
        "requests_describe_the_log",
        "refuses_hopeless_pre_votes",
        "votes_answer_requests",
        "only_leaders_replicate",
        "log_ends_with_the_entries",
        "entries_describe_the_log",
    ),
    "Libraries may take their time, so only a liveness test can demand the result.": (
        "commit_index_grows",
        "leaves_joint_consensus",
    ),
    "The step lemma is about fields of our own core that no step of an adapter reports.": (
        "leader_is_well_formed",
        "leaders_know_themselves",
        "sends_no_future_round",
        "sends_no_future_read_index",
        "sends_plausible_numbers",
        "forwards_unchanged",
        "keeps_only_current_reads",
    ),
    "The step lemma states a choice of our own core, and correct libraries choose otherwise.": (
        "members_move_forward",  # libraries may add a removed server again
        "restarts_with_its_members",  # libraries may send a change before they have written it
        "votes_only_on_request",  # libraries may record the leader as their vote
        "appends_on_request",  # libraries may append entries for reads and sessions
    ),
}
"""The step lemmas in `raftproof.proving.liveness.step_lemmas` that have no duty, grouped by the reason."""
