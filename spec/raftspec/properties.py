"""The catalogue of Raft's properties, with the name, meaning and source of each.

To add a property, name it here. Then write a check for it in each tool that can observe it:

- `raftspec.raft`: a formula that is proved for clusters of any size.
- `raftimpl.core.checks`: an invariant of one server's steps, checked by real servers and by the model checker.
- `raftproof.checking.raft.properties.invariants`: a predicate on a whole cluster and its history, for the model
  checker.
- `raftproof.checking.raft.properties.contract`: a condition on the outputs of one step, for the model checker.
- `raftproof.judging.monitors.properties`: a check of the steps that any implementation reports in a trace.
- `raftproof.judging.threads.monitor`: a check at the interface of a Go implementation that uses goroutines.

If several tools see the same facts, they share a predicate in `raftproof.oracle.safety`. The catalogue lives in this
package because every other package may import it.

The names appear in reports, in `--property` and in saved files. Figure and section numbers refer to the Raft paper.
"""

from typing import NamedTuple


class RaftProperty(NamedTuple):
    """A property's name and description. The checks for the property are defined by the individual tools."""

    name: str
    meaning: str
    """What the property requires, in one or two sentences. Reports show this text with a violation."""
    source: str = ""
    """Where the paper or the thesis states the property. Empty for properties that this project adds."""

    @property
    def description(self) -> str:
        """The meaning, followed by the source in parentheses."""
        return f"{self.meaning.removesuffix('.')} ({self.source})." if self.source else self.meaning


# The five properties of the paper's Figure 3

ELECTION_SAFETY = RaftProperty("Election Safety", "At most one leader is elected in a term.", "Figure 3; section 5.2")
LEADER_APPEND_ONLY = RaftProperty(
    "Leader Append-Only", "A leader never overwrites or deletes entries of its log.", "Figure 3; section 5.3"
)
LOG_MATCHING = RaftProperty(
    "Log Matching",
    "If two logs have an entry with the same index and term, they are identical up to that index.",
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

# Consequences of those five properties

LEADER_HAS_COMMITTED_ENTRIES = RaftProperty(
    "Leader Has Committed Entries",
    "A leader has every entry that any server in the same or an earlier term knows to be committed.",
    "section 5.4",
)
COMMITS_AGREE = RaftProperty(
    "Commits Agree",
    "The leaders of any two terms have committed the same entries, up to the lower of their commit indexes.",
    "section 5.4",
)
LEADERS_HEAR_NO_OTHER_LEADER = RaftProperty(
    "Leaders Hear No Other Leader",
    "A leader never receives AppendEntries from another server in the same term.",
    "section 5.2",
)
APPLIED_ENTRIES_ARE_A_COMMON_PREFIX = RaftProperty(
    "Applied Entries Are a Common Prefix",
    "All servers apply the same sequence of entries, although some may lag behind.",
    "section 5.4.3",
)

# Guarantees for clients

ACKNOWLEDGED_WRITES_ARE_NEVER_LOST = RaftProperty(
    "Acknowledged Writes Are Never Lost",
    "Every applied entry is on disk on a majority of the servers, so it survives the loss of any minority.",
    "section 5.3",
)
LINEARIZABLE_READS = RaftProperty(
    "Linearizable Reads", "A linearizable read sees every write that was acknowledged before it began.", "thesis 6.4"
)

# Properties of a single server's steps

TERMS_NEVER_GO_BACK = RaftProperty("Terms Never Go Back", "current_term increases monotonically.", "Figure 2, State")
COMMIT_INDEX_NEVER_GOES_BACK = RaftProperty(
    "Commit Index Never Goes Back",
    "commit_index increases monotonically while the server is running.",
    "Figure 2, State",
)
MATCH_INDEX_NEVER_GOES_BACK = RaftProperty(
    "Match Index Never Goes Back",
    "match_index increases monotonically while the server remains the leader of a term.",
    "Figure 2, State",
)
NEXT_INDEX_FOLLOWS_MATCH_INDEX = RaftProperty(
    "Next Index Follows Match Index", "A leader never resends entries that a follower is known to have.", "section 5.3"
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
    "Snapshots Only Advance", "A snapshot is only ever replaced by a more recent one.", "section 7"
)
PERSIST_FIRST = RaftProperty(
    "Persists Before Sending",
    "In each step, a server writes its durable changes to disk before it sends or applies anything.",
    "Figure 2, State",
)
DISK_HOLDS_DURABLE_STATE = RaftProperty(
    "Disk Holds Durable State", "After every step, the server's term, vote and log are on disk.", "Figure 2, State"
)
DERIVED_STATE_FOLLOWS_THE_LOG = RaftProperty(
    "Derived State Follows the Log",
    "What a server derives from its log, such as its configuration, equals what it would derive after a restart.",
    "thesis 4.1",
)
REFINES_THE_SPECIFICATION = RaftProperty(
    "Refines the Specification", "Every step is a sequence of actions of the specification, raftspec.raft."
)
NO_PANIC = RaftProperty("No Panic", "The implementation neither fails nor exits on any legal input.")

# The core's contract with its driver: outputs, timers, requests and limits

APPLIES_COMMITTED_ENTRIES_IN_ORDER = RaftProperty(
    "Applies Committed Entries in Order",
    "The state machine receives exactly the committed entries, in order, and each only once.",
    "Figure 2, All servers",
)
SNAPSHOTS_MATCH_THEIR_ENTRIES = RaftProperty(
    "Snapshots Match Their Entries",
    "A snapshot records the index, term and configuration of the last entry that it replaces.",
    "section 7",
)
ELECTION_TIMER_IS_RESET_CORRECTLY = RaftProperty(
    "Election Timer Is Reset Correctly",
    "A server resets its election timer when it hears from its leader, grants a vote or campaigns, and never without "
    "cause.",
    "Figure 2",
)
NO_DISRUPTIVE_ELECTION = RaftProperty(
    "No Disruptive Election",
    "No election disrupts a leader that is in contact with its followers, unless the leader asked for the election.",
    "thesis 4.2.3 and 9.6",
)
REQUESTS_ARE_EXECUTED_FAITHFULLY = RaftProperty(
    "Requests Are Executed Faithfully",
    "A leader appends exactly the entry that a client requested, and an invalid request has no effect. A server "
    "compacts its log when asked to, and a leader steps down when it loses contact with a quorum.",
)
ONLY_CURRENT_ANSWERS_CONFIRM_READS = RaftProperty(
    "Only Current Answers Confirm Reads",
    "Only heartbeat responses from the leader's current term count toward confirming a read.",
    "thesis 6.4",
)
MAX_MESSAGE_NUMBER = 2**50  # a driver accepts every number up to this one, even if its clock is wrong
MESSAGES_KEEP_THEIR_LIMITS = RaftProperty(
    "Messages Keep Their Limits",
    "An AppendEntries stays within the limits on entries and bytes, unless it carries a single large entry. No message "
    "contains a number above 2^50 or refers to a future ReadIndex round, because the receiver may reject it.",
)
LEADERS_DO_NOT_FLOOD_FOLLOWERS = RaftProperty(
    "Leaders Do Not Flood Followers",
    "A leader resends entries only after a rejection. It resends a snapshot only after the previous transfer has "
    "ended. The entries in flight to a follower never exceed two maximum-size messages.",
)

# Liveness properties, which must hold starting from every reachable state

LIVENESS = RaftProperty(
    "Liveness Under Synchrony",
    "Once the network is synchronous, every member catches up, every new request is answered, and every leadership "
    "transfer ends.",
)
AVAILABILITY = RaftProperty(
    "Availability",
    "The running servers can commit a new write, even if all messages in flight are lost, as long as they form a "
    "quorum of the last committed configuration and of every pending one.",
)
RECOVERY = RaftProperty(
    "Recovery",
    "Even if servers stay down, links stay cut or processes keep pausing, a fully connected quorum that uses the real "
    "timers resumes committing writes within a bounded expected time, and keeps committing.",
    "section 5.6",
)
LEADER_STABILITY = RaftProperty(
    "Leader Stability",
    "Without faults, a leader of the newest term that is connected to a quorum stays in office while all clocks run "
    "at the same speed, unless the leader is removed, demoted or asked to transfer leadership.",
    "section 5.2",
)

CATALOGUE = {value.name: value for value in tuple(globals().values()) if isinstance(value, RaftProperty)}
"""All properties above, by name."""
