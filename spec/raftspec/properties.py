"""The catalogue of Raft's properties: the name, the meaning and the source of each.

To add a property, name it here. Then write its check for each tool that can observe it:

- `raftspec.raft`: a formula that is proved for clusters of any size.
- `raftimpl.core.checks`: an invariant of one server's steps. Real servers check it, and so does the model checker.
- `raftproof.raft.properties.invariants`: a predicate on a whole cluster and its history, for the model checker.
- `raftproof.raft.properties.contract`: a clause about the outputs of one step, for the model checker.
- `raftproof.oracle.trace.properties`: a check of the reported steps of any implementation.
- `raftproof.threads.monitor`: a check at the interface of a Go Raft with goroutines.

The checks are separate on purpose: each tool sees other data, and a mistake in one check does not blind the others.
The catalogue is in this package because all others may import it.

Names appear in reports, in `--property` and in saved files. Figures and sections are those of the Raft paper.
"""

from typing import NamedTuple


class RaftProperty(NamedTuple):
    """An entry of the catalogue. It has no check of its own."""

    name: str
    meaning: str
    """One or two sentences, shown with a violation."""
    source: str = ""
    """The place in the paper or the thesis; empty for a property of our own."""

    @property
    def description(self) -> str:
        """The meaning with its source."""
        return f"{self.meaning.removesuffix('.')} ({self.source})." if self.source else self.meaning


# The five properties of the paper's Figure 3

ELECTION_SAFETY = RaftProperty("Election Safety", "At most one leader is elected in a term.", "Figure 3; section 5.2")
LEADER_APPEND_ONLY = RaftProperty(
    "Leader Append-Only", "A leader never overwrites or deletes entries of its log.", "Figure 3; section 5.3"
)
LOG_MATCHING = RaftProperty(
    "Log Matching",
    "Logs that have an entry with the same index and term are the same up to that index.",
    "Figure 3; section 5.3",
)
LEADER_COMPLETENESS = RaftProperty(
    "Leader Completeness",
    "An entry committed in a term is in the logs of the leaders of all later terms.",
    "Figure 3; section 5.4",
)
STATE_MACHINE_SAFETY = RaftProperty(
    "State Machine Safety", "No two servers apply different entries at an index.", "Figure 3; section 5.4.3"
)

# Their consequences

LEADER_HAS_COMMITTED_ENTRIES = RaftProperty(
    "Leader Has Committed Entries",
    "A leader has every entry that a server of no later term knows as committed.",
    "section 5.4",
)
COMMITS_AGREE = RaftProperty(
    "Commits Agree",
    "The leaders of any two terms have committed the same entries, up to the lower of their commit indexes.",
    "section 5.4",
)
LEADERS_HEAR_NO_OTHER_LEADER = RaftProperty(
    "Leaders Hear No Other Leader", "A leader never gets AppendEntries of its term from another server.", "section 5.2"
)
APPLIED_ENTRIES_ARE_A_COMMON_PREFIX = RaftProperty(
    "Applied Entries Are a Common Prefix",
    "Of any two servers, the applied entries of one are a prefix of the other's.",
    "section 5.4.3",
)

# Guarantees for clients

ACKNOWLEDGED_WRITES_ARE_NEVER_LOST = RaftProperty(
    "Acknowledged Writes Are Never Lost",
    "An entry that was ever applied is on the disks of a majority, so that no minority can lose it.",
    "section 5.3",
)
LINEARIZABLE_READS = RaftProperty(
    "Linearizable Reads", "A linearizable read sees every write that was acknowledged before it began.", "thesis 6.4"
)

# The steps of one server

TERMS_NEVER_GO_BACK = RaftProperty("Terms Never Go Back", "current_term increases monotonically.", "Figure 2, State")
COMMIT_INDEX_NEVER_GOES_BACK = RaftProperty(
    "Commit Index Never Goes Back",
    "commit_index increases monotonically while the server is running.",
    "Figure 2, State",
)
MATCH_INDEX_NEVER_GOES_BACK = RaftProperty(
    "Match Index Never Goes Back",
    "match_index increases monotonically while the server leads a term.",
    "Figure 2, State",
)
NEXT_INDEX_FOLLOWS_MATCH_INDEX = RaftProperty(
    "Next Index Follows Match Index", "A leader never repeats entries that a follower is known to have.", "section 5.3"
)
ONE_VOTE_PER_TERM = RaftProperty("One Vote per Term", "No server votes for two candidates in a term.", "section 5.2")
COMMITTED_ENTRIES_STAY = RaftProperty("Committed Entries Stay", "A committed entry stays committed.", "section 5.4")
APPLIED_ENTRIES_STAY = RaftProperty(
    "Applied Entries Stay", "No server deletes or overwrites applied entries.", "section 5.4"
)
ACKNOWLEDGED_ENTRIES_STAY = RaftProperty(
    "Acknowledged Entries Stay",
    "A server keeps the entries that it has acknowledged, until a later leader replaces them.",
    "section 5.3",
)
SNAPSHOTS_ONLY_ADVANCE = RaftProperty(
    "Snapshots Only Advance", "Only a more recent snapshot replaces a snapshot.", "section 7"
)
PERSIST_FIRST = RaftProperty(
    "Persist First",
    "A change of durable state is written in the same step, before all other outputs.",
    "Figure 2, State",
)
DISK_HOLDS_DURABLE_STATE = RaftProperty(
    "Disk Holds Durable State", "Term, vote and log are on disk as soon as a step is done.", "Figure 2, State"
)
REFINES_THE_SPECIFICATION = RaftProperty(
    "Refines the Specification", "Every step is a sequence of actions of the specification, raftspec.raft."
)
NO_PANIC = RaftProperty("No Panic", "The implementation neither fails nor exits on any legal input.")

# The core's contract with its driver: outputs, timers, requests and limits

APPLIES_COMMITTED_ENTRIES_IN_ORDER = RaftProperty(
    "Applies Committed Entries in Order",
    "The state machine gets exactly the committed entries, in order, each once.",
    "Figure 2, All servers",
)
SNAPSHOTS_MATCH_THEIR_ENTRIES = RaftProperty(
    "Snapshots Match Their Entries",
    "A snapshot has the index, the term and the members of the entries that it replaces.",
    "section 7",
)
ELECTION_TIMER_FOLLOWS_THE_LEADER = RaftProperty(
    "Election Timer Follows the Leader",
    "A server resets its election timer when it hears its leader, votes or campaigns; not in vain.",
    "Figure 2",
)
NO_DISRUPTIVE_ELECTION = RaftProperty(
    "No Disruptive Election",
    "No election disturbs a leader that is heard, unless the leader has asked for it.",
    "thesis 4.2.3 and 9.6",
)
DOES_AS_REQUESTED = RaftProperty(
    "Does as Requested",
    "A leader appends the requested entry and no other. A request that must be refused has no effect. A compaction "
    "and a quorum timeout take effect.",
)
ONLY_CURRENT_ANSWERS_CONFIRM_READS = RaftProperty(
    "Only Current Answers Confirm Reads",
    "Only a follower's answer in the leader's term counts for the reads of a heartbeat round.",
    "thesis 6.4",
)
MAX_MESSAGE_NUMBER = 2**50  # a driver accepts every number up to this one, even if its clock is wrong
MESSAGES_KEEP_THEIR_LIMITS = RaftProperty(
    "Messages Keep Their Limits",
    "An AppendEntries has no more entries and bytes than allowed, except for a single large entry. No message "
    "has a number above 2^50, or a read round that has not started, because a driver may refuse it.",
)
FLOW_IS_CONTROLLED = RaftProperty(
    "Flow Is Controlled",
    "A leader repeats entries only after a rejection, and a snapshot only when its transfer has ended. At most two "
    "full messages are in flight to a follower.",
)

# Liveness from every reachable state

LIVENESS = RaftProperty(
    "Liveness Under Synchrony",
    "Once the network is synchronous, every member catches up, every request is answered, and a transfer ends.",
)
AVAILABILITY = RaftProperty(
    "Availability",
    "Live servers that are a quorum of the last committed configuration, and of each pending one, can commit a new "
    "write, even if all messages in flight are lost.",
)
RECOVERY = RaftProperty(
    "Recovery",
    "While servers stay down, links stay cut or processes keep pausing, a fully connected quorum with the real timers "
    "commits writes again within a bounded expected time, and keeps committing.",
    "section 5.6",
)
LEADER_STABILITY = RaftProperty(
    "Leader Stability",
    "Without faults, a leader of the newest term that is connected to a quorum stays in office and keeps each live "
    "voter from campaigning, unless it is removed, demoted or asked to transfer its leadership.",
    "section 5.2",
)

CATALOGUE = {value.name: value for value in tuple(globals().values()) if isinstance(value, RaftProperty)}
"""All properties above, by name."""
