"""The mutants that every judge of other libraries should reject."""

from raftproof.raft import MUTANTS
from raftspec import properties

NOT_ABOUT_SAFETY = {
    None,
    *(
        each.name
        for each in (
            properties.LIVENESS,
            properties.AVAILABILITY,
            properties.ELECTION_TIMER_FOLLOWS_THE_LEADER,
            properties.NO_DISRUPTIVE_ELECTION,
            properties.DOES_AS_REQUESTED,
            properties.MESSAGES_KEEP_THEIR_LIMITS,
            properties.FLOW_IS_CONTROLLED,
            properties.MATCH_INDEX_NEVER_GOES_BACK,
            properties.NEXT_INDEX_FOLLOWS_MATCH_INDEX,
            properties.ONLY_CURRENT_ANSWERS_CONFIRM_READS,
        )
    ),
}
"""Liveness, and the contract of our core with its driver. An adapter shows no timers, limits and next_index."""

UNSAFE = [
    name
    for name, mutant in MUTANTS.items()
    # The reference adapter writes before it sends, so no crash loses entries. WRITE_MUTANTS has such bugs.
    if mutant.violates not in NOT_ABOUT_SAFETY and not mutant.bounds.lost_entries
]
