"""The Raft protocol for one server, as a pure function from a state and an input to the next state and outputs.

The entry point is `Raft.step`. The core has no clock, randomness or I/O: a *driver* (`raftserver.node`, or the model
checker) stores the state, supplies inputs such as messages and timeouts, and executes the outputs.

Each decision of the protocol is a method. To try a different rule, override its method in a subclass, which the model
checker, the simulator and the cluster all accept. `raftproof.checking.raft.mutants` contains many examples.

Index: from Figure 2 of the Raft paper to the code

    State (the fields of `ServerState`)
        persistent on all servers             `current_term`, `voted_for`, `log`
        written before responding to RPCs     `durable_writes`, `order_outputs`
        volatile on all servers               `commit_index`, which also serves as lastApplied
        volatile on leaders                   `next_index`, `match_index`, initialized by `with_followers`

    AppendEntries RPC (`AppendEntries`, `AppendEntriesResponse`)
        1. reject a stale term                `handle_append_entries`
        2. check the previous entry           `log_matches`
        3. delete conflicting entries         `merged_log`
        4. append new entries                 `merged_log`
        5. advance commitIndex                `follower_commit_index`

    RequestVote RPC (`RequestVote`, `RequestVoteResponse`)
        1. reject a stale term                `handle_request_vote`
        2. grant the vote                     `has_vote_for`, `is_log_up_to_date`

    Rules for Servers: all servers
        apply committed entries               `applied_outputs`
        become a follower on a newer term     `handle_message`, `follower_in_term`

    Rules for Servers: followers
        respond to RPCs                       `handle_request_vote`, `handle_append_entries`
        become a candidate on a timeout       `handle_election_timeout`

    Rules for Servers: candidates
        start an election                     `start_election`, `request_votes`
        win with a majority of the votes      `handle_vote_response`, `count_vote`, `become_leader`
        yield to a new leader                 `recognize_leader`
        start again on a timeout              `handle_election_timeout`

    Rules for Servers: leaders
        send heartbeats                       `handle_heartbeat_timeout`, `broadcast`
        append a client's command             `handle_client_request`, `replicate`, `append`
        send entries from nextIndex           `send_append_or_snapshot`, `entries_from`
        on success, advance matchIndex        `handle_acknowledgement`
        on failure, lower nextIndex           `handle_rejection`, `next_index_after_rejection`
        advance commitIndex                   `commit`, `leader_commit_index`

Index: the extensions, which you can skip on a first reading

    PreVote (thesis 9.6)                      `campaign`, `request_pre_votes`, `handle_request_pre_vote`
    leader stickiness (thesis 4.2.3)          `ignores_candidate`
    CheckQuorum (thesis 6.2)                  `handle_check_quorum`
    learners (thesis 4.2.1)                   `is_quorum`, `may_campaign`, `must_campaign`, `must_step_down`
    membership changes (section 6, thesis 4)  `configuration`, `configuration_after`, `may_change`
    snapshots (section 7)                     `handle_compact`, `needs_snapshot`, `handle_install_snapshot`
    linearizable reads (thesis 6.4)           `handle_read_request`, `read_index`, `confirm_reads`, `release_reads`
    leadership transfer (thesis 3.10)         `handle_transfer_leadership`, `handle_timeout_now`
    parallel disk writes (thesis 10.2.1)      `may_write_last`
    flow control (thesis 10.2.2)              `entries_allowed`, `after_sending`, inherited from `FlowControl`
"""

from collections.abc import Collection

from msgspec.structs import replace

from raftimpl.core.checks import MAX_SERVER_ID, check_input
from raftimpl.core.flow import FlowControl, count_within
from raftimpl.core.members import after_single_change, entering_joint, leaving_joint
from raftimpl.core.types import (
    EMPTY_DISK,
    AppendEntries,
    AppendEntriesResponse,
    Apply,
    Change,
    CheckQuorum,
    ClientMessage,
    ClientRequest,
    Compact,
    Configuration,
    ConfirmedRead,
    DurableState,
    ElectionTimeout,
    Entries,
    Entry,
    Flow,
    ForwardedRequest,
    HeartbeatTimeout,
    Input,
    InstallSnapshot,
    InvariantViolationError,
    JointChange,
    Log,
    Output,
    PendingRead,
    Persist,
    PreVoteResponse,
    ReadIndexRequest,
    ReadIndexResponse,
    ReadReady,
    ReadRequest,
    Receive,
    RefuseNoLeader,
    RequestPreVote,
    RequestVote,
    RequestVoteResponse,
    ResetElectionTimer,
    Restore,
    Role,
    Send,
    ServerState,
    Snapshot,
    Step,
    TimeoutNow,
    TransferLeadership,
    VoteRequest,
    VoteResponse,
    durable,
    with_item,
)
from raftspec.quorum import greatest_index_held_by, majority

MAX_SERVERS = 9
MAX_APPEND_BYTES = 1 << 20


class Raft(FlowControl):
    """The rules of Raft for one cluster. An instance holds only settings and is immutable; the driver owns the state.

    Args:
        servers: Number of voters in the initial configuration. Their ids are 0 to `servers - 1`.
        max_append_entries: Maximum number of entries in one AppendEntries message.
        max_append_bytes: Maximum total size of the commands in one AppendEntries message. A larger command is sent in a
            message of its own.
        spares: Number of ids to reserve, after those of the initial voters, for servers that may join later.
        pre_vote: Whether a server first asks the voters if it could win before it starts an election (thesis 9.6).
    """

    def __init__(
        self,
        servers: int,
        max_append_entries: int = 64,
        max_append_bytes: int = MAX_APPEND_BYTES,
        spares: int = 0,
        pre_vote: bool = False,
    ) -> None:
        """Store the settings. Raises ValueError if `servers` or `max_append_entries` is out of range."""
        if not 1 <= servers <= MAX_SERVERS:
            raise ValueError(f"servers must be from 1 to {MAX_SERVERS}, not {servers}")
        if max_append_entries < 1:
            raise ValueError(f"max_append_entries must be at least 1, not {max_append_entries}")
        self.first_configuration = Configuration(frozenset(range(servers)))
        self.id_count = servers + spares
        self.max_append_entries = max_append_entries
        self.max_append_bytes = max_append_bytes
        self.pre_vote = pre_vote

    def start(self, server: int, disk: DurableState = EMPTY_DISK) -> ServerState:
        """Return the state of a server that starts or restarts as a follower, given the contents of its disk.

        The commit index starts at the end of the snapshot, because only committed entries are compacted (section 7).
        """
        return ServerState(
            id=server,
            current_term=disk.current_term,
            voted_for=disk.voted_for,
            log=disk.log,
            commit_index=disk.log.snapshot.last_included_index,
        )

    def step(self, state: ServerState, input: Input) -> Step:
        """Process one input, and return the server's next state and the outputs that the driver must execute in order.

        Raises MalformedInputError for an input that no correct peer or driver would send, and InvariantViolationError
        in a situation that Raft rules out, such as two leaders in one term.
        """
        check_input(state, self.configuration(state).voters, input)
        handled = self.handle(state, input)
        after, answers = self.release_reads(self.after_sending(handled.state, handled.outputs))
        others = (*handled.outputs, *applied_outputs(state, after), *answers)
        return Step(after, self.order_outputs(self.durable_writes(state, after), others))

    def handle(self, state: ServerState, input: Input) -> Step:
        """Dispatch an input to its handler. `step` then adds the disk write, applied entries and finished reads."""
        match input:
            case Receive():
                return self.handle_message(state, input)
            case ClientRequest():
                return self.handle_client_request(state, input)
            case ReadRequest():
                return self.handle_read_request(state, state.id, input)
            case HeartbeatTimeout():
                return self.handle_heartbeat_timeout(self.retrying_snapshots(state, input.snapshots_under_way))
            case ElectionTimeout():
                return self.handle_election_timeout(state)
            case CheckQuorum():
                return self.handle_check_quorum(state)
            case Compact():
                return self.handle_compact(state, input)
            case TransferLeadership():
                return self.handle_transfer_leadership(state, input)

    def handle_message(self, state: ServerState, input: Receive) -> Step:  # noqa: C901 - one case for each message
        """Dispatch a message to its handler. A newer term first turns the server into a follower (Figure 2)."""
        sender, message = input.sender, input.message
        if self.ignores_candidate(input):
            return Step(state)
        must_campaign = isinstance(message, VoteRequest) and self.must_campaign(state, message)
        if message.term > state.current_term:
            state = self.follower_in_term(state, message.term)
        if must_campaign:
            return self.campaign(state)
        match message:
            case AppendEntries():
                return self.handle_append_entries(state, sender, message)
            case AppendEntriesResponse():
                return self.handle_append_entries_response(state, sender, message)
            case RequestVote():
                return self.handle_request_vote(state, sender, message)
            case RequestPreVote():
                return self.handle_request_pre_vote(state, sender, message)
            case RequestVoteResponse() | PreVoteResponse():
                return self.handle_vote_response(state, sender, message)
            case InstallSnapshot():
                return self.handle_install_snapshot(state, sender, message)
            case ForwardedRequest():
                return self.handle_client_request(state, message)
            case ReadIndexRequest():
                return self.handle_read_request(state, sender, message)
            case ReadIndexResponse():
                return self.handle_read_index_response(state, message)
            case TimeoutNow():
                return self.handle_timeout_now(state, message)

    def follower_in_term(self, state: ServerState, term: int, voted_for: int | None = None) -> ServerState:
        """Return the server as a follower in `term`. Omit `voted_for` if the term is a new one (section 5.1)."""
        return ServerState(
            id=state.id,
            current_term=term,
            voted_for=voted_for,
            log=state.log,
            commit_index=state.commit_index,
            confirmed_reads=state.confirmed_reads,
        )

    # Configurations and quorums (thesis 4.1)

    def configuration(self, state: ServerState) -> Configuration:
        """Return the configuration in effect: the latest one in the log, even if it is uncommitted (thesis 4.1)."""
        return state.log.configuration_at(state.log.last_index) or self.first_configuration

    def peers(self, state: ServerState) -> tuple[int, ...]:
        """Return the ids of all other voters and learners, in ascending order."""
        return tuple(sorted(self.configuration(state).members - {state.id}))

    def is_quorum(self, state: ServerState, servers: Collection[int]) -> bool:
        """Return whether `servers` include a quorum of the voters. Learners do not count (thesis 4.2.1).

        During joint consensus, `servers` must include a quorum of both the old and the new voters (section 6).
        """
        voter_sets = self.configuration(state).voter_sets
        return all(len(voters.intersection(servers)) >= self.quorum(len(voters)) for voters in voter_sets)

    def quorum(self, voters: int) -> int:
        """Return how many of the voters it takes to elect a leader or commit: a majority (sections 5.2 and 5.3)."""
        return majority(voters)

    # Leader election (section 5.2)

    def handle_election_timeout(self, state: ServerState) -> Step:
        """Campaign for leadership when the election timer expires (Figure 2, Followers and Candidates)."""
        if state.role is Role.LEADER or not self.may_campaign(state):
            return Step(state)
        return self.campaign(state)

    def may_campaign(self, state: ServerState) -> bool:
        """Return whether this server may start an election. Normally only voters may (thesis 4.2.2).

        A removed server keeps campaigning until it knows that its removal is committed. The remaining voters may not
        have that entry yet, so they may still need its vote, which it refuses because their logs are behind. A learner
        may only retry a campaign that `must_campaign` started.
        """
        members = self.configuration(state)
        if state.id in members.removed:
            return not self.is_last_change_committed(state)
        return state.id in members.all_voters or state.role is not Role.FOLLOWER

    def must_campaign(self, state: ServerState, request: VoteRequest) -> bool:
        """Return whether a learner must campaign because it refuses this vote (thesis 4.2.2, extended to learners).

        Candidates ask only voters, so a request that reaches a learner comes from a candidate whose log contains an
        uncommitted promotion of that learner. If the candidate's log is less up to date, the learner refuses a vote
        that the candidate may need, and the cluster could stay without a leader. A server that can block an election
        must therefore be able to win one. The learner does not count its own vote, and leads only until it has
        committed an entry: see `must_step_down`.
        """
        is_learner = state.role is Role.FOLLOWER and state.id in self.configuration(state).learners
        return is_learner and request.term >= state.current_term and not self.is_log_up_to_date(request, state.log)

    def campaign(self, state: ServerState) -> Step:
        """Start an election. With PreVote, first ask the other voters whether this server could win (thesis 9.6)."""
        asks_first = self.pre_vote and not self.is_quorum(state, {state.id})
        return self.request_pre_votes(state) if asks_first else self.start_election(state)

    def start_election(self, state: ServerState, is_transfer: bool = False) -> Step:
        """Become a candidate: increment the term, vote for itself and request votes (Figure 2, Candidates)."""
        candidate = replace(self.follower_in_term(state, state.current_term + 1, state.id), role=Role.CANDIDATE)
        request = RequestVote(candidate.current_term, state.log.last_index, state.log.last_term, is_transfer)
        return self.request_votes(candidate, request)

    def request_votes(self, candidate: ServerState, request: VoteRequest) -> Step:
        """Send `request` to all other voters, and count the candidate's own vote (section 5.2)."""
        voters = self.configuration(candidate).all_voters
        requests = tuple(Send(peer, request) for peer in self.peers(candidate) if peer in voters)
        counted = self.count_vote(candidate, candidate.id)
        return Step(counted.state, (*requests, *counted.outputs, ResetElectionTimer()))

    def handle_request_vote(self, state: ServerState, candidate: int, request: RequestVote) -> Step:
        """Decide whether to vote for a candidate (Figure 2, RequestVote).

        Unlike in the paper, a refusal is sent only if it tells the candidate about a newer term. A candidate counts
        only granted votes, so any other refusal would have no effect.
        """
        if request.term < state.current_term:
            return Step(state, (Send(candidate, RequestVoteResponse(state.current_term, vote_granted=False)),))
        if not (self.has_vote_for(state, candidate) and self.is_log_up_to_date(request, state.log)):
            return Step(state)
        response = RequestVoteResponse(state.current_term, vote_granted=True)
        return Step(replace(state, voted_for=candidate), (Send(candidate, response), ResetElectionTimer()))

    def has_vote_for(self, state: ServerState, candidate: int) -> bool:
        """Return whether the server's vote in this term is unused or went to `candidate` (Figure 2, RequestVote 2)."""
        return state.voted_for in (None, candidate)

    def is_log_up_to_date(self, request: VoteRequest, log: Log) -> bool:
        """Return whether the candidate's log is at least as up to date as the voter's `log` (section 5.4.1).

        The log whose last entry has the later term is more up to date; if the terms are equal, the longer log is. This
        is the election restriction: every committed entry is stored on a member of every majority, so a candidate that
        lacks a committed entry cannot win.
        """
        return (request.last_log_term, request.last_log_index) >= (log.last_term, log.last_index)

    def handle_vote_response(self, state: ServerState, voter: int, response: VoteResponse) -> Step:
        """Count a vote or pre-vote, unless it is a refusal or is stale (section 5.2)."""
        return self.count_vote(state, voter) if self.counts_vote(state, response) else Step(state)

    def counts_vote(self, state: ServerState, response: VoteResponse) -> bool:
        """Return whether a response grants a vote in the server's current campaign (section 5.1; thesis 9.6).

        A vote from an earlier term does not count, and neither does a pre-vote in a real election: in both cases the
        voter is still free to vote for someone else in this term.
        """
        role = Role.CANDIDATE if isinstance(response, RequestVoteResponse) else Role.PRE_CANDIDATE
        return state.role is role and response.vote_granted and response.term == state.current_term

    def count_vote(self, state: ServerState, voter: int) -> Step:
        """Record a vote. With a quorum, a candidate becomes leader and a pre-candidate a candidate (section 5.2)."""
        state = replace(state, votes_granted=state.votes_granted | {voter})
        if not self.is_quorum(state, state.votes_granted):
            return Step(state)
        return self.become_leader(state) if state.role is Role.CANDIDATE else self.start_election(state)

    def become_leader(self, state: ServerState) -> Step:
        """Initialize the leader's state (Figure 2), and replicate a no-op entry.

        A leader can commit entries from earlier terms only together with an entry from its own term. Without the no-op,
        they would stay uncommitted until the next client request (sections 5.4.2 and 8).
        """
        leader = replace(state, role=Role.LEADER, leader_id=state.id, votes_granted=frozenset())
        leader = self.with_followers(leader, self.number_of_ids(self.configuration(state)))
        return self.replicate(replace(leader, next_index=with_item(leader.next_index, state.id, 0)), None)

    def with_followers(self, leader: ServerState, id_count: int) -> ServerState:
        """Extend next_index, match_index and the other per-server fields to `id_count` servers (Figure 2, State).

        A leader calls this when it is elected, and again when a membership change may add a server.
        """
        new = id_count - len(leader.next_index)
        return replace(
            leader,
            next_index=leader.next_index + (leader.log.last_index + 1,) * new,
            match_index=leader.match_index + (0,) * new,
            flow=leader.flow + (Flow.PROBE,) * new,
            acked_round=leader.acked_round + (0,) * new,
        )

    # PreVote and leader stickiness keep a partitioned or removed server from deposing the leader (thesis 9.6 and 4.2.3)

    def request_pre_votes(self, state: ServerState) -> Step:
        """Ask the other voters whether they would vote for this server, without incrementing its term (thesis 9.6)."""
        asking = replace(state, role=Role.PRE_CANDIDATE, leader_id=None, votes_granted=frozenset())
        return self.request_votes(asking, RequestPreVote(state.current_term, state.log.last_index, state.log.last_term))

    def handle_request_pre_vote(self, state: ServerState, sender: int, request: RequestPreVote) -> Step:
        """Tell a pre-candidate whether this server would vote for it. No vote is recorded (thesis 9.6)."""
        if request.term < state.current_term:
            return Step(state, (Send(sender, PreVoteResponse(state.current_term, vote_granted=False)),))
        if not self.is_log_up_to_date(request, state.log):
            return Step(state)
        return Step(state, (Send(sender, PreVoteResponse(state.current_term, vote_granted=True)),))

    def ignores_candidate(self, input: Receive) -> bool:
        """Return whether to drop a vote request because this server is in contact with a leader (thesis 4.2.3).

        The request's term is ignored too, since adopting it would depose a working leader. The exception is a
        leadership transfer, where the leader itself asked for the election.
        """
        is_transfer = isinstance(input.message, RequestVote) and input.message.is_transfer
        return input.hears_leader and isinstance(input.message, VoteRequest) and not is_transfer

    # Log replication (section 5.3): the leader sends entries

    def handle_client_request(self, state: ServerState, request: ClientRequest | ForwardedRequest) -> Step:
        """Replicate a client's command if this server is the leader, or else forward it to the leader (thesis 6.2).

        A request is forwarded at most once, so it cannot circulate between servers with stale information. If it
        reaches a server that is no longer the leader, it is dropped, and the driver retries after a timeout.
        """
        if state.role is Role.LEADER:
            return self.replicate(state, request.command, request.change)
        if isinstance(request, ForwardedRequest):
            return Step(state)
        return self.to_leader(state, ForwardedRequest(state.current_term, request.command, request.change))

    def to_leader(self, state: ServerState, request: ClientMessage) -> Step:
        """Forward a client's request to the leader, or refuse the request if no leader is known (thesis 6.2)."""
        return Step(state, (Send(state.leader_id, request) if state.leader_id is not None else RefuseNoLeader(),))

    def replicate(self, state: ServerState, command: bytes | None, change: Change | JointChange | None = None) -> Step:
        """Append a command, and an optional membership change, to the leader's log and send it (Figure 2, Leaders).

        If the membership change is not possible at the moment, the whole request is ignored, and the driver retries.
        """
        configuration = self.configuration_after(state, change)
        if configuration:
            state = self.with_followers(state, self.number_of_ids(configuration))
        elif change:
            return Step(state)
        return self.append(state, Entry(state.current_term, command, configuration))

    def append(self, state: ServerState, entry: Entry) -> Step:
        """Append an entry to the leader's log, and send it to the followers (Figure 2, Leaders)."""
        log = self.appended_log(state, entry)
        leader = replace(state, log=log, match_index=with_item(state.match_index, state.id, log.last_index))
        return self.commit(leader)  # a leader that is the only voter commits the entry immediately

    def appended_log(self, state: ServerState, entry: Entry) -> Log:
        """Return the leader's log plus `entry`. A leader never overwrites or deletes its entries (Figure 3)."""
        return state.log.extended((entry,))

    def handle_heartbeat_timeout(self, state: ServerState) -> Step:
        """Send heartbeats. A follower that missed entries rejects the heartbeat, which reveals the loss (section 5.3).

        This is also where the leader leaves joint consensus, once the joint configuration is committed (section 6).
        """
        if state.role is not Role.LEADER:
            return Step(state)
        members = self.configuration(state)
        if members.outgoing and self.may_change(state):
            return self.append(state, Entry(state.current_term, None, leaving_joint(members)))
        # After a membership change, the heartbeat responses already received may be enough to confirm a read.
        leader, responses = self.answer_confirmed_reads(state)
        return Step(leader, self.broadcast(leader) + responses)

    def broadcast(self, leader: ServerState) -> tuple[Send, ...]:
        """Return a message for each follower: its next entries, a heartbeat or a snapshot (Figure 2, Leaders)."""
        return tuple(self.send_append_or_snapshot(leader, peer) for peer in self.peers(leader))

    def send_append_or_snapshot(self, leader: ServerState, follower: int) -> Send:
        """Return the next message for a follower, with as many entries as flow control allows.

        If the entries that the follower needs have been compacted, the leader sends its snapshot instead (section 7).
        """
        next_index = leader.next_index[follower]
        if self.needs_snapshot(leader.log, next_index):
            if leader.flow[follower] is not Flow.SNAPSHOT:
                return Send(follower, InstallSnapshot(leader.current_term, leader.log.snapshot, leader.read_round))
            # The snapshot is in flight, so send a heartbeat that the follower accepts once it has installed it.
            next_index = leader.log.first_index
        prev_log_term, entries = self.entries_from(leader.log, next_index, self.entries_allowed(leader, follower))
        request = AppendEntries(
            term=leader.current_term,
            prev_log_index=next_index - 1,
            prev_log_term=prev_log_term,
            entries=entries[: count_within(entries, self.max_append_bytes)],
            leader_commit=leader.commit_index,
            read_round=leader.read_round,
        )
        return Send(follower, request)

    def needs_snapshot(self, log: Log, next_index: int) -> bool:
        """Return whether the entry at a follower's `next_index` has been compacted (section 7)."""
        return next_index < log.first_index

    def entries_from(self, log: Log, next_index: int, limit: int) -> tuple[int, Entries]:
        """Return prevLogTerm and up to `limit` entries starting at `next_index` (Figure 2, Leaders)."""
        return log.term_at(next_index - 1), log.after(next_index - 1, limit)

    # Log replication: a follower receives entries

    def handle_append_entries(self, state: ServerState, leader: int, request: AppendEntries) -> Step:
        """Accept the leader's entries if the log contains the entry that precedes them (Figure 2, AppendEntries)."""
        if request.term < state.current_term:
            return Step(state, (Send(leader, AppendEntriesResponse(state.current_term, success=False)),))
        follower = self.recognize_leader(state, leader)
        if not self.log_matches(follower.log, request.prev_log_index, request.prev_log_term):
            hint = self.conflict_hint(follower.log, request.prev_log_index)
            response = AppendEntriesResponse(
                follower.current_term, False, request.prev_log_index, *hint, read_round=request.read_round
            )
            return Step(follower, (Send(leader, response), ResetElectionTimer()))
        last_new_index = request.prev_log_index + len(request.entries)
        follower = replace(
            follower,
            log=self.merged_log(follower.log, request.prev_log_index, request.entries),
            commit_index=self.follower_commit_index(follower.commit_index, request.leader_commit, last_new_index),
        )
        # Acknowledge only up to the request's last entry: any entries after it may be left over from another leader.
        response = AppendEntriesResponse(
            follower.current_term, success=True, index=last_new_index, read_round=request.read_round
        )
        return Step(follower, (Send(leader, response), ResetElectionTimer()))

    def recognize_leader(self, state: ServerState, leader: int) -> ServerState:
        """Become a follower of the current term's leader (Figure 2, Candidates).

        A candidate abandons its campaign but keeps `voted_for`, so that it cannot vote a second time in this term.
        """
        if state.role is Role.LEADER:
            raise InvariantViolationError(
                f"servers {leader} and {state.id} are both leaders of term {state.current_term}"
            )
        return replace(state, role=Role.FOLLOWER, votes_granted=frozenset(), leader_id=leader)

    def log_matches(self, log: Log, prev_log_index: int, prev_log_term: int) -> bool:
        """Return whether the log contains the entry that precedes the new ones (Figure 2, AppendEntries 2).

        This is the paper's consistency check. A compacted entry always passes, because it is committed and therefore
        also in the leader's log (section 7).
        """
        return prev_log_index < log.snapshot.last_included_index or log.has_entry(prev_log_index, prev_log_term)

    def conflict_hint(self, log: Log, prev_log_index: int) -> tuple[int, int]:
        """Return the (conflict_index, conflict_term) of a rejection, which let the leader skip a term (section 5.3).

        conflict_term is the term of the follower's entry at `prev_log_index`, and conflict_index is the first index of
        that term. If the log ends before `prev_log_index`, the result is (last index + 1, 0).
        """
        if prev_log_index > log.last_index:
            return log.last_index + 1, 0
        term = log.term_at(prev_log_index)
        first_index = log.first_index_of_term(term) or prev_log_index  # the term may occur only in the snapshot
        return min(first_index, prev_log_index), term

    def merged_log(self, log: Log, prev_log_index: int, entries: Entries) -> Log:
        """Delete the first conflicting entry and all that follow it, then append new entries (AppendEntries 3 and 4).

        If there is no conflict, nothing is deleted. The request may be a delayed one, and truncating the log after it
        would discard entries that this server has since acknowledged.
        """
        for index, entry in enumerate(entries, prev_log_index + 1):
            if index >= log.first_index and not log.has_entry(index, entry.term):
                return log.up_to(index - 1).extended(entries[index - prev_log_index - 1 :])
        return log

    def follower_commit_index(self, commit_index: int, leader_commit: int, last_new_index: int) -> int:
        """Return the follower's new commit index, which never decreases (Figure 2, AppendEntries 5).

        It stops at the request's last entry, because later entries in the follower's log may differ from the leader's.
        """
        return max(commit_index, min(leader_commit, last_new_index))

    # Log replication: the leader receives responses

    def handle_append_entries_response(
        self, state: ServerState, follower: int, response: AppendEntriesResponse
    ) -> Step:
        """Update the leader's record of how much of a follower's log matches its own (Figure 2, Leaders).

        Even a rejection helps to confirm pending reads, because it shows that the follower is still in this term.
        """
        is_late = state.role is not Role.LEADER or response.term != state.current_term
        if is_late or follower >= len(state.match_index):  # the leader does not track a server that has not joined
            return Step(state)
        state, reads = self.confirm_reads(state, follower, response.read_round)
        handle = self.handle_acknowledgement if response.success else self.handle_rejection
        handled = handle(state, follower, response)
        return Step(handled.state, reads + handled.outputs)

    def handle_acknowledgement(self, state: ServerState, follower: int, response: AppendEntriesResponse) -> Step:
        """Advance the follower's match_index, and commit the entries that a quorum now stores (Figure 2, Leaders).

        A new commit index is sent to the followers immediately, so that they need not wait for the next heartbeat.
        """
        if response.index > state.log.last_index:
            raise InvariantViolationError(
                f"server {follower} acknowledges index {response.index}, but the log of server {state.id}, the leader "
                f"of term {state.current_term}, ends at {state.log.last_index}"
            )
        match_index = self.advanced_match_index(state.match_index[follower], response.index)
        if match_index == state.match_index[follower] and state.flow[follower] is Flow.REPLICATE:
            return Step(state)
        leader = replace(state, match_index=with_item(state.match_index, follower, match_index))
        leader = self.replicating_to(leader, follower)
        if self.leader_commit_index(leader) != leader.commit_index:
            return self.commit(leader)
        # A follower commits only up to a request's last entry, so heartbeats told it nothing from next_index onward.
        lacks_commit_index = state.next_index[follower] <= leader.commit_index
        if lacks_commit_index or leader.next_index[follower] <= leader.log.last_index:
            return Step(leader, (self.send_append_or_snapshot(leader, follower),))
        return Step(leader)

    def advanced_match_index(self, match_index: int, acknowledged: int) -> int:
        """Return the new match_index. A reordered, older response must not decrease it (Figure 2, State)."""
        return max(match_index, acknowledged)

    def commit(self, state: ServerState) -> Step:
        """Commit the entries that a quorum stores, and send each follower its next entries (Figure 2, Leaders)."""
        leader = replace(state, commit_index=self.leader_commit_index(state))
        sends = tuple(send for send in self.broadcast(leader) if not self.awaits_response(leader, send.to))
        return Step(self.step_down_in_term(leader) if self.must_step_down(leader) else leader, sends)

    def must_step_down(self, leader: ServerState) -> bool:
        """Return whether a leader that is not a voter has finished its job and must step down (thesis 4.2.2).

        Such a leader is a removed server or a learner. It leads until it has committed both the latest membership
        change and an entry from its own term. From then on, the voters can elect a leader without it.
        """
        is_voter = leader.id in self.configuration(leader).all_voters
        return not is_voter and self.is_last_change_committed(leader) and self.has_committed_in_term(leader)

    def leader_commit_index(self, state: ServerState) -> int:
        """Return the leader's new commit index: the highest index that a quorum stores, if its entry is from this term.

        An entry from an earlier term can still be overwritten even when a quorum stores it (Figure 8), so it is
        committed only indirectly, together with a later entry from the current term (section 5.4.2).
        """
        held = self.index_held_by_quorum(state)
        advances = held > state.commit_index and state.log.term_at(held) == state.current_term
        return held if advances else state.commit_index

    def index_held_by_quorum(self, state: ServerState) -> int:
        """Return the highest index up to which the logs of a quorum match the leader's log (sections 5.3 and 6)."""
        return min(
            greatest_index_held_by(self.quorum(len(voters)), [state.match_index[voter] for voter in voters])
            for voters in self.configuration(state).voter_sets
        )

    def handle_rejection(self, state: ServerState, follower: int, response: AppendEntriesResponse) -> Step:
        """Lower the follower's next_index after a failed consistency check, and retry (Figure 2, Leaders)."""
        if not self.counts_rejection(state, follower, response):
            return Step(state)
        leader = self.probing_from(state, follower, self.next_index_after_rejection(state, response))
        return Step(leader, (self.send_append_or_snapshot(leader, follower),))

    def counts_rejection(self, state: ServerState, follower: int, response: AppendEntriesResponse) -> bool:
        """Return whether a rejection is current: it answers a message in flight or the latest probe (section 5.3).

        The logs are known to match up to match_index, so a rejection at or below that index is stale. Acting on stale
        rejections would resend the same entries forever. A rejection with index 0 only reports a newer term, and is
        ignored as well.
        """
        flow = state.flow[follower]
        last_sent = state.next_index[follower] - 1
        is_answer = response.index <= last_sent if flow is Flow.REPLICATE else response.index == last_sent
        return is_answer and response.index > state.match_index[follower] and flow is not Flow.SNAPSHOT

    def next_index_after_rejection(self, state: ServerState, response: AppendEntriesResponse) -> int:
        """Return the next_index to try after a rejection, skipping a whole term at a time (end of section 5.3).

        If the leader has entries from the conflicting term up to the rejected index, it continues after the last of
        them. Otherwise it skips all of the follower's entries from that term. The result never exceeds the rejected
        index, so every rejection makes progress.
        """
        shared = state.log.last_index_of_term(response.conflict_term, response.index)
        return response.conflict_index if shared is None else shared + 1

    # Log compaction (section 7)

    def handle_compact(self, state: ServerState, request: Compact) -> Step:
        """Replace applied entries with the driver's snapshot, unless they are already compacted (section 7)."""
        if request.last_included_index < state.log.first_index:
            return Step(state)
        return Step(replace(state, log=self.compacted_log(state.log, request.last_included_index, request.content)))

    def compacted_log(self, log: Log, index: int, content: bytes) -> Log:
        """Return the log with the entries up to `index` replaced by a snapshot (section 7).

        The snapshot records the term at `index` for the consistency check, and the configuration at `index`.
        """
        return log.compacted_to(Snapshot(index, log.term_at(index), content, log.configuration_at(index)))

    def handle_install_snapshot(self, state: ServerState, leader: int, request: InstallSnapshot) -> Step:
        """Install the leader's snapshot if it is ahead of this server's state machine (Figure 13).

        The reply is an ordinary AppendEntriesResponse that acknowledges all entries up to the end of the snapshot.
        """
        if request.term < state.current_term:
            return Step(state, (Send(leader, AppendEntriesResponse(state.current_term, success=False)),))
        follower = self.recognize_leader(state, leader)
        snapshot = request.snapshot
        if self.installs_snapshot(follower, snapshot):
            follower = self.restored(follower, snapshot)
        response = AppendEntriesResponse(
            follower.current_term, success=True, index=snapshot.last_included_index, read_round=request.read_round
        )
        return Step(follower, (Send(leader, response), ResetElectionTimer()))

    def installs_snapshot(self, state: ServerState, snapshot: Snapshot) -> bool:
        """Return whether a snapshot is new. Installing a stale one would roll back the state machine (section 7)."""
        return snapshot.last_included_index > state.commit_index

    def restored(self, state: ServerState, snapshot: Snapshot) -> ServerState:
        """Return the state after installing a snapshot, whose entries are all committed (Figure 13, step 8)."""
        log = self.installed_log(state.log, snapshot)
        return replace(state, log=log, commit_index=snapshot.last_included_index)

    def installed_log(self, log: Log, snapshot: Snapshot) -> Log:
        """Return the log after installing a snapshot (Figure 13, steps 6 and 7).

        If the log contains the snapshot's last entry, the entries after it are kept, because the server may have
        acknowledged them. Otherwise the whole log is discarded.
        """
        if log.has_entry(snapshot.last_included_index, snapshot.last_included_term):
            return log.compacted_to(snapshot)
        return Log((), snapshot)

    # Membership changes (section 6; thesis, chapter 4)

    def configuration_after(self, state: ServerState, change: Change | JointChange | None) -> Configuration | None:
        """Return the configuration after `change`, or None if `change` is None or not possible now (thesis 4.1)."""
        members = self.configuration(state)
        if change is None or members.outgoing or not self.may_change(state):
            return None
        greatest_id = min(self.number_of_ids(members), MAX_SERVER_ID)
        if isinstance(change, JointChange):
            return entering_joint(members, change, greatest_id)
        return after_single_change(members, change, greatest_id)

    def may_change(self, state: ServerState) -> bool:
        """Return whether the leader may append another membership change (thesis 4.1)."""
        return self.is_last_change_committed(state) and self.has_committed_in_term(state)

    def number_of_ids(self, configuration: Configuration) -> int:
        """Return how many server ids have been allocated so far, including those of removed servers and spares."""
        return max(self.id_count, 1 + max(configuration.members | configuration.removed))

    def is_last_change_committed(self, state: ServerState) -> bool:
        """Return whether every membership change in the log is committed (thesis 4.1).

        Changes must be made one at a time, because quorums of configurations two changes apart may not overlap.
        """
        return all(index <= state.commit_index for index in state.log.changes)

    def has_committed_in_term(self, state: ServerState) -> bool:
        """Return whether the leader has committed an entry from its own term (the 2015 correction to thesis 4.1).

        Until then it must not change the membership. Another server may hold an earlier leader's uncommitted change and
        still win an election. The two configurations could then differ by two voters, and have disjoint quorums.
        """
        return state.log.term_at(state.commit_index) == state.current_term

    # Stepping down and transferring leadership (thesis 6.2 and 3.10)

    def handle_check_quorum(self, state: ServerState) -> Step:
        """Step down when no quorum has responded for an election timeout, so clients can go elsewhere (thesis 6.2)."""
        if state.role is not Role.LEADER:
            return Step(state)
        return Step(self.step_down_in_term(state), (ResetElectionTimer(),))

    def step_down_in_term(self, state: ServerState) -> ServerState:
        """Become a follower in the same term. `voted_for` is kept to prevent a second vote in it (thesis 6.2)."""
        return self.follower_in_term(state, state.current_term, state.voted_for)

    def handle_transfer_leadership(self, state: ServerState, request: TransferLeadership) -> Step:
        """Tell the target to start an election or, if its log is behind, send it the missing entries (thesis 3.10)."""
        if state.role is not Role.LEADER or request.target == state.id:
            return Step(state)
        if not self.may_take_over(state, request.target):
            return Step(state, (self.send_append_or_snapshot(state, request.target),))
        return Step(state, (Send(request.target, TimeoutNow(state.current_term)),))

    def may_take_over(self, state: ServerState, follower: int) -> bool:
        """Return whether a follower has the leader's entire log, so that it can be elected (thesis 3.10, step 2)."""
        return state.match_index[follower] == state.log.last_index

    def handle_timeout_now(self, state: ServerState, request: TimeoutNow) -> Step:
        """Start an election at the leader's request, without waiting for a timeout or for PreVote (thesis 3.10)."""
        if state.role is Role.LEADER or not (self.obeys_timeout_now(state, request) and self.may_campaign(state)):
            return Step(state)
        return self.start_election(state, is_transfer=True)

    def obeys_timeout_now(self, state: ServerState, request: TimeoutNow) -> bool:
        """Return whether TimeoutNow is from the current term. A stale one would depose a newer leader (thesis 3.10)."""
        return request.term == state.current_term

    # Linearizable reads without log entries: ReadIndex (thesis 6.4)
    #
    # The leader records its commit index as the read index, then confirms with a round of heartbeats that it is still
    # the leader. The server that received the read answers it once it has applied the entry at the read index.

    def handle_read_request(self, state: ServerState, origin: int, request: ReadRequest | ReadIndexRequest) -> Step:
        """Start a read if this server is the leader, or else ask the leader for a read index (thesis 6.4)."""
        if state.role is Role.LEADER:
            return self.start_read(state, origin, request.request_id)
        if isinstance(request, ReadIndexRequest):
            return Step(state)
        return self.to_leader(state, ReadIndexRequest(state.current_term, request.request_id))

    def start_read(self, state: ServerState, origin: int, request_id: int) -> Step:
        """Record the read index of a new read, and start a round of heartbeats (thesis 6.4, steps 2 and 3)."""
        read_round = state.read_round + 1
        read = PendingRead(request_id, origin, read_round, self.read_index(state))
        leader = replace(state, read_round=read_round, pending_reads=(*state.pending_reads, read))
        heartbeats = self.broadcast(leader)
        leader, responses = self.confirm_reads(leader, leader.id, read_round)
        return Step(leader, heartbeats + responses)

    def read_index(self, state: ServerState) -> int:
        """Return the index that must be applied before a read is answered (thesis 6.4, step 1).

        This is normally the commit index. But a new leader's commit index can lag behind the previous leader's, and a
        read at that index could be stale. Until the leader has committed an entry from its own term, it therefore uses
        the index of its no-op, which follows every entry that earlier leaders committed.
        """
        if state.log.term_at(state.commit_index) == state.current_term:
            return state.commit_index
        return max(state.commit_index, state.log.first_index_of_term(state.current_term) or 0)

    def confirm_reads(self, state: ServerState, server: int, read_round: int) -> tuple[ServerState, tuple[Send, ...]]:
        """Record that `server` answered a heartbeat round, and pass on the reads this confirms (thesis 6.4, step 3)."""
        if read_round <= state.acked_round[server]:
            return state, ()
        return self.answer_confirmed_reads(replace(state, acked_round=with_item(state.acked_round, server, read_round)))

    def answer_confirmed_reads(self, leader: ServerState) -> tuple[ServerState, tuple[Send, ...]]:
        """Hand the read index of each confirmed read to the server that received the read (thesis 6.4, step 3)."""
        confirmed = [read for read in leader.pending_reads if self.is_read_confirmed(leader, read)]
        pending = tuple(read for read in leader.pending_reads if read not in confirmed)
        own = tuple(ConfirmedRead(read.request_id, read.read_index) for read in confirmed if read.origin == leader.id)
        responses = tuple(
            Send(read.origin, ReadIndexResponse(leader.current_term, read.request_id, read.read_index))
            for read in confirmed
            if read.origin != leader.id
        )
        return replace(leader, pending_reads=pending, confirmed_reads=leader.confirmed_reads + own), responses

    def is_read_confirmed(self, state: ServerState, read: PendingRead) -> bool:
        """Return whether a quorum has answered a heartbeat that was sent after the read arrived (thesis 6.4)."""
        answered = (server for server, acked in enumerate(state.acked_round) if acked >= read.read_round)
        return self.is_quorum(state, {state.id, *answered})

    def handle_read_index_response(self, state: ServerState, response: ReadIndexResponse) -> Step:
        """Remember a confirmed read until the entry at its read index is applied (thesis 6.4, step 4).

        Even a response from an earlier term is valid, because its sender was still the leader after the read started.
        """
        read = ConfirmedRead(response.request_id, response.read_index)
        if read in state.confirmed_reads:
            return Step(state)
        return Step(replace(state, confirmed_reads=(*state.confirmed_reads, read)))

    def release_reads(self, state: ServerState) -> tuple[ServerState, tuple[ReadReady, ...]]:
        """Output ReadReady for each confirmed read whose read index is applied, and forget it (thesis 6.4, step 4)."""
        ready = tuple(read for read in state.confirmed_reads if read.read_index <= state.commit_index)
        if not ready:
            return state, ()
        waiting = tuple(read for read in state.confirmed_reads if read not in ready)
        return replace(state, confirmed_reads=waiting), tuple(ReadReady(read.request_id) for read in ready)

    # Durability (Figure 2, State: "updated on stable storage before responding to RPCs")

    def durable_writes(self, before: ServerState, after: ServerState) -> tuple[Persist, ...]:
        """Return the disk write that a step needs, if any (Figure 2, State).

        The term, the vote and the log go into one atomic write, so that a crash cannot leave them inconsistent.
        """
        return () if durable(before) == durable(after) else (persist_change(before.log, after),)

    def order_outputs(self, writes: tuple[Persist, ...], others: tuple[Output, ...]) -> tuple[Output, ...]:
        """Put the disk write first, so that no message promises what a crash could still undo (Figure 2, State)."""
        return (*writes, *others)

    def may_write_last(self, disk: DurableState, state: ServerState) -> bool:
        """Return whether the driver may execute a step's other outputs before its disk write (thesis 10.2.1).

        This lets a leader write new entries in parallel with its followers. A crash may lose those entries, so none of
        them may be committed yet. The driver must not supply another input until the write is done, because the core
        counts the leader's whole log toward a quorum.
        """
        return self.lacks_only_new_entries(disk, state) and state.commit_index <= disk.log.last_index

    def lacks_only_new_entries(self, disk: DurableState, state: ServerState) -> bool:
        """Return whether a leader's disk is current except for new entries from its own term (thesis 10.2.1).

        The result is False if one of those entries is a membership change, because the driver acts on a change
        immediately, by opening and closing connections.
        """
        written = len(disk.log.entries)
        if state.role is not Role.LEADER or written >= len(state.log.entries):
            return False
        log = Log(state.log.entries[:written], state.log.snapshot, state.log.changes)
        is_own = state.log.entries[written].term == state.current_term
        return is_own and disk == DurableState(state.current_term, state.voted_for, log)


def applied_outputs(before: ServerState, after: ServerState) -> tuple[Output, ...]:
    """Return the outputs that restore a new snapshot and apply newly committed entries (Figure 2, All Servers)."""
    snapshot = after.log.snapshot
    restore = (Restore(snapshot),) if snapshot.last_included_index > before.commit_index else ()
    first = max(before.commit_index + 1, after.log.first_index)
    last = min(after.commit_index, after.log.last_index)
    return (*restore, *(Apply(index, after.log.entry_at(index)) for index in range(first, last + 1)))


def persist_change(log: Log, after: ServerState) -> Persist:
    """Return the write that brings a disk holding `log` up to the state `after`, omitting unchanged entries."""
    snapshot = after.log.snapshot if after.log.snapshot != log.snapshot else None
    old, new = (log.compacted_to(snapshot) if snapshot else log).entries, after.log.entries
    equal = min(len(old), len(new))
    if old[:equal] != new[:equal]:  # a step usually only appends, so search for a difference only if there is one
        equal = next(position for position, (a, b) in enumerate(zip(old, new, strict=False)) if a != b)
    return Persist(after.current_term, after.voted_for, after.log.first_index + equal, new[equal:], snapshot)


def persisted(disk: DurableState, write: Persist) -> DurableState:
    """Return the contents of `disk` after `write` has been executed."""
    log = disk.log.compacted_to(write.snapshot) if write.snapshot else disk.log
    return DurableState(write.current_term, write.voted_for, log.up_to(write.first_index - 1).extended(write.entries))
