"""The former names of properties and lemmas, which files saved by earlier versions still contain."""

FORMER_NAMES = {
    # Properties, in counterexamples and in the schedules of `judge threads`
    "Persist First": "Persists Before Sending",
    "Does as Requested": "Requests Are Executed Faithfully",
    "Flow Is Controlled": "Leaders Do Not Flood Followers",
    "Election Timer Follows the Leader": "Election Timer Is Reset Correctly",
    # Invariants and lemmas, in certificates
    "Server Numbers": "Server States Are Well Formed",
    "Term Numbers": "Term Records Are Well Formed",
    "Voters Voted": "Quorum Voted for the Winner",
    "Winners Move On": "Winners Stop Campaigning",
    "Leader's Log Ends There": "Recorded Log Has the Leader's Length",
    "Leader's Log Is That": "Recorded Log Has the Leader's Entries",
    "Acknowledged Is There": "Acknowledged Entries Exist",
    "Configurations Last": "Configurations Stay Between Changes",
    "One Change Ahead at the Election": "At Most One Change Was Pending at an Election",
    "One Change Ahead at the Commit": "At Most One Change Was Pending at a Commit",
    "One Change Ahead": "At Most One Change Is Pending",
    "Own Commits": "Leaders Record Their Commit Point",
    "One Step": "Configurations Change by One Step",
    "No Change Between": "Earlier Changes Were Settled",
    "Elected Then": "Reads Record Earlier Elections",
    "Committed Then": "Reads Record Earlier Commits",
    "fresh term": "term has no winner",
    "a common server": "the quorums share a server",
    "the ends are one step apart": "the latest configurations are one step apart",
    "message's commit point": "the sender has the entry at its commit point",
    "message's commits": "the sender has the entries up to leaderCommit",
    "prefix": "the logs match up to prevLogIndex",
    "overlap": "the logs match up to the first conflict",
    "new log": "the new log matches the leader's",
    "kept": "the follower keeps its committed entries",
    "kept at the commit index": "the follower keeps its last committed entry",
    "the change": "a leader appended the change",
    "before the change": "all earlier changes were in effect",
    "settled": "the changes in effect were settled",
    "the configuration before": "the change starts from the older configuration",
    "the leader is behind": "the leader is behind: the configurations are close",
    "the leader is ahead": "the leader is ahead: the configurations are close",
    "the committer is behind": "the committer is behind: the configurations are close",
    "the committer is ahead": "the committer is ahead: the configurations are close",
}


def current_name(saved: str) -> str:
    """Return today's name for a name in a saved file. A qualifier such as "known: " is kept."""
    qualifier, colon, name = saved.rpartition(": ")
    return qualifier + colon + FORMER_NAMES.get(name, name)
