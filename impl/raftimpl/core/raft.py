"""The Raft protocol of one server, as a pure function: `Raft.step`.

It has no clock, randomness or I/O. The driver (`raftimpl.node`, or the checker) keeps the state, gives inputs and
executes outputs. Each decision of the protocol is a method. To try another rule, override its method in a subclass;
the checker, the simulator and the cluster accept subclasses. `raftproof.raft.mutants` has many examples.

How much a leader sends at a time is in `raftimpl.core.flow`, and the result of a change in `raftimpl.core.members`.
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
    """The protocol for a cluster that starts with `servers` voters; `spares` more can join. Instances are immutable.

    With `pre_vote`, a server starts an election only if it would win (thesis 9.6). An AppendEntries message has at most
    `max_append_entries` entries. Their commands have at most `max_append_bytes` bytes, except for a single larger one.
    """

    def __init__(
        self,
        servers: int,
        max_append_entries: int = 64,
        max_append_bytes: int = MAX_APPEND_BYTES,
        spares: int = 0,
        pre_vote: bool = False,
    ) -> None:
        """Raises ValueError for invalid arguments."""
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
        """Return a follower with the durable state. The entries in its snapshot are committed (section 7)."""
        return ServerState(
            id=server,
            current_term=disk.current_term,
            voted_for=disk.voted_for,
            log=disk.log,
            commit_index=disk.log.snapshot.last_included_index,
        )

    def step(self, state: ServerState, input: Input) -> Step:
        """Return the next state of a server, and the outputs to execute in order.

        Raises MalformedInputError for an input that no correct peer or driver sends, and InvariantViolationError if
        something has happened that Raft excludes.
        """
        check_input(state, self.configuration(state).voters, input)
        handled = self.handle(state, input)
        after, answers = self.release_reads(self.after_sending(handled.state, handled.outputs))
        others = (*handled.outputs, *applied_outputs(state, after), *answers)
        return Step(after, self.order_outputs(self.durable_writes(state, after), others))

    def handle(self, state: ServerState, input: Input) -> Step:
        """Call the handler of an input. `step` adds the outputs that follow from the change of state."""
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
        """Call the handler of a message. Before that, a newer term makes any server a follower (Figure 2)."""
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
        """Return a follower of `term`. In a newer term, it has not voted yet (section 5.1)."""
        return ServerState(
            id=state.id,
            current_term=term,
            voted_for=voted_for,
            log=state.log,
            commit_index=state.commit_index,
            confirmed_reads=state.confirmed_reads,
        )

    # Members (thesis 4.1)

    def configuration(self, state: ServerState) -> Configuration:
        """The last configuration in the log, committed or not (thesis 4.1)."""
        return state.log.configuration_at(state.log.last_index) or self.first_configuration

    def peers(self, state: ServerState) -> tuple[int, ...]:
        """Return the ids of the other members."""
        return tuple(sorted(self.configuration(state).members - {state.id}))

    def is_quorum(self, state: ServerState, servers: Collection[int]) -> bool:
        """Whether some servers include a quorum of the voters; in joint consensus, of the old and the new (section 6).

        Learners do not count (thesis 4.2.1).
        """
        voter_sets = self.configuration(state).voter_sets
        return all(len(voters.intersection(servers)) >= self.quorum(len(voters)) for voters in voter_sets)

    def quorum(self, voters: int) -> int:
        """Number of voters that elect a leader and commit an entry: a majority (section 5.2 and 5.3)."""
        return majority(voters)

    # Leader election (section 5.2)

    def handle_election_timeout(self, state: ServerState) -> Step:
        """Campaign, because no leader is heard (Figure 2, Followers and Candidates)."""
        if state.role is Role.LEADER or not self.may_campaign(state):
            return Step(state)
        return self.campaign(state)

    def may_campaign(self, state: ServerState) -> bool:
        """Voters start elections. A removed server does until it knows that the change is committed (thesis 4.2.2).

        The other voters may lack that entry, and then none of them could win without its vote. A learner only repeats a
        campaign that `must_campaign` has begun.
        """
        members = self.configuration(state)
        if state.id in members.removed:
            return not self.is_last_change_committed(state)
        return state.id in members.all_voters or state.role is not Role.FOLLOWER

    def must_campaign(self, state: ServerState, request: VoteRequest) -> bool:
        """A learner campaigns when it refuses its vote to a less up-to-date log (thesis 4.2.2, extended to learners).

        Whoever can block an election must be able to win it. Only voters are asked, so the candidate has an uncommitted
        promotion of this learner, and may need its vote. The learner does not count itself, and leads only until it has
        committed an entry: see `must_step_down`.
        """
        is_learner = state.role is Role.FOLLOWER and state.id in self.configuration(state).learners
        return is_learner and request.term >= state.current_term and not self.is_log_up_to_date(request, state.log)

    def campaign(self, state: ServerState) -> Step:
        """Start an election, or first ask the other voters whether it would win (thesis 9.6)."""
        asks_first = self.pre_vote and not self.is_quorum(state, {state.id})
        return self.request_pre_votes(state) if asks_first else self.start_election(state)

    def start_election(self, state: ServerState, is_transfer: bool = False) -> Step:
        """Increment the term, vote for itself, request the other votes (Figure 2, Candidates)."""
        candidate = replace(self.follower_in_term(state, state.current_term + 1, state.id), role=Role.CANDIDATE)
        request = RequestVote(candidate.current_term, state.log.last_index, state.log.last_term, is_transfer)
        return self.request_votes(candidate, request)

    def request_votes(self, candidate: ServerState, request: VoteRequest) -> Step:
        """Vote for itself, and request the votes of all other voters (section 5.2)."""
        voters = self.configuration(candidate).all_voters
        requests = tuple(Send(peer, request) for peer in self.peers(candidate) if peer in voters)
        counted = self.count_vote(candidate, candidate.id)
        return Step(counted.state, (*requests, *counted.outputs, ResetElectionTimer()))

    def handle_request_vote(self, state: ServerState, candidate: int, request: RequestVote) -> Step:
        """Vote for a candidate, or not (Figure 2, RequestVote).

        A refusal is sent only if it contains a newer term. Otherwise the candidate could not use it.
        """
        if request.term < state.current_term:
            return Step(state, (Send(candidate, RequestVoteResponse(state.current_term, vote_granted=False)),))
        if not (self.has_vote_for(state, candidate) and self.is_log_up_to_date(request, state.log)):
            return Step(state)
        response = RequestVoteResponse(state.current_term, vote_granted=True)
        return Step(replace(state, voted_for=candidate), (Send(candidate, response), ResetElectionTimer()))

    def has_vote_for(self, state: ServerState, candidate: int) -> bool:
        """A server votes for at most one candidate in a term (Figure 2, RequestVote 2)."""
        return state.voted_for in (None, candidate)

    def is_log_up_to_date(self, request: VoteRequest, log: Log) -> bool:
        """The candidate's log must be at least as up-to-date as the voter's: the election restriction (section 5.4.1).

        The log with the later last term is more up-to-date; if the last terms are equal, the longer log. Every majority
        has a server with all committed entries, so no candidate that lacks one can win.
        """
        return (request.last_log_term, request.last_log_index) >= (log.last_term, log.last_index)

    def handle_vote_response(self, state: ServerState, voter: int, response: VoteResponse) -> Step:
        """Count a vote, unless it is a refusal or too late (section 5.2)."""
        return self.count_vote(state, voter) if self.counts_vote(state, response) else Step(state)

    def counts_vote(self, state: ServerState, response: VoteResponse) -> bool:
        """A vote counts only in its term (section 5.1). A PreVote counts only for a pre-candidate (thesis 9.6)."""
        role = Role.CANDIDATE if isinstance(response, RequestVoteResponse) else Role.PRE_CANDIDATE
        return state.role is role and response.vote_granted and response.term == state.current_term

    def count_vote(self, state: ServerState, voter: int) -> Step:
        """Add a vote. With a quorum, a candidate becomes the leader (section 5.2), a pre-candidate a candidate."""
        state = replace(state, votes_granted=state.votes_granted | {voter})
        if not self.is_quorum(state, state.votes_granted):
            return Step(state)
        return self.become_leader(state) if state.role is Role.CANDIDATE else self.start_election(state)

    def become_leader(self, state: ServerState) -> Step:
        """Initialize the leader's state (Figure 2) and replicate a no-op.

        The no-op commits the entries of earlier terms (section 5.4.2 and 8).
        """
        leader = replace(state, role=Role.LEADER, leader_id=state.id, votes_granted=frozenset())
        leader = self.with_followers(leader, self.number_of_ids(self.configuration(state)))
        return self.replicate(replace(leader, next_index=with_item(leader.next_index, state.id, 0)), None)

    def with_followers(self, leader: ServerState, id_count: int) -> ServerState:
        """Add next_index and match_index for the followers of a new leader, or for a server that joins (Figure 2)."""
        new = id_count - len(leader.next_index)
        return replace(
            leader,
            next_index=leader.next_index + (leader.log.last_index + 1,) * new,
            match_index=leader.match_index + (0,) * new,
            flow=leader.flow + (Flow.PROBE,) * new,
            acked_round=leader.acked_round + (0,) * new,
        )

    # PreVote and stickiness: a server that was cut off or removed causes no election (thesis 9.6 and 4.2.3)

    def request_pre_votes(self, state: ServerState) -> Step:
        """Ask the other voters whether they would vote for this server; its term stays the same (thesis 9.6)."""
        asking = replace(state, role=Role.PRE_CANDIDATE, leader_id=None, votes_granted=frozenset())
        return self.request_votes(asking, RequestPreVote(state.current_term, state.log.last_index, state.log.last_term))

    def handle_request_pre_vote(self, state: ServerState, sender: int, request: RequestPreVote) -> Step:
        """Answer whether this server would vote for another one; it does not vote yet (thesis 9.6)."""
        if request.term < state.current_term:
            return Step(state, (Send(sender, PreVoteResponse(state.current_term, vote_granted=False)),))
        if not self.is_log_up_to_date(request, state.log):
            return Step(state)
        return Step(state, (Send(sender, PreVoteResponse(state.current_term, vote_granted=True)),))

    def ignores_candidate(self, input: Receive) -> bool:
        """A server that hears from a leader ignores candidates, and their newer term (thesis 4.2.3).

        If the leader itself has requested the election, they are heard.
        """
        is_transfer = isinstance(input.message, RequestVote) and input.message.is_transfer
        return input.hears_leader and isinstance(input.message, VoteRequest) and not is_transfer

    # Log replication (section 5.3): the leader sends entries

    def handle_client_request(self, state: ServerState, request: ClientRequest | ForwardedRequest) -> Step:
        """Replicate a client's command. A follower forwards it to the leader (thesis 6.2).

        It is forwarded only once. If it misses the leader, it is lost, and the driver repeats it after a timeout.
        """
        if state.role is Role.LEADER:
            return self.replicate(state, request.command, request.change)
        if isinstance(request, ForwardedRequest):
            return Step(state)
        return self.to_leader(state, ForwardedRequest(state.current_term, request.command, request.change))

    def to_leader(self, state: ServerState, request: ClientMessage) -> Step:
        """Forward a client's request to the leader, or refuse it if none is known (thesis 6.2)."""
        return Step(state, (Send(state.leader_id, request) if state.leader_id is not None else RefuseNoLeader(),))

    def replicate(self, state: ServerState, command: bytes | None, change: Change | JointChange | None = None) -> Step:
        """Append a command to the leader's log and send it to all followers (Figure 2, Leaders).

        If the configuration cannot change now, the request is ignored, and the driver repeats it.
        """
        configuration = self.configuration_after(state, change)
        if configuration:
            state = self.with_followers(state, self.number_of_ids(configuration))
        elif change:
            return Step(state)
        return self.append(state, Entry(state.current_term, command, configuration))

    def append(self, state: ServerState, entry: Entry) -> Step:
        """Append an entry to the leader's log, and send it (Figure 2, Leaders)."""
        log = self.appended_log(state, entry)
        leader = replace(state, log=log, match_index=with_item(state.match_index, state.id, log.last_index))
        return self.commit(leader)  # a single server is a quorum

    def appended_log(self, state: ServerState, entry: Entry) -> Log:
        """Leader Append-Only: a leader never overwrites or deletes entries in its log (Figure 3)."""
        return state.log.extended((entry,))

    def handle_heartbeat_timeout(self, state: ServerState) -> Step:
        """Send heartbeats, which also reveal lost entries (section 5.3). Joint consensus ends here (section 6)."""
        if state.role is not Role.LEADER:
            return Step(state)
        members = self.configuration(state)
        if members.outgoing and self.may_change(state):
            return self.append(state, Entry(state.current_term, None, leaving_joint(members)))
        leader, responses = self.answer_confirmed_reads(state)  # after a change, earlier answers may be a quorum
        return Step(leader, self.broadcast(leader) + responses)

    def broadcast(self, leader: ServerState) -> tuple[Send, ...]:
        """Send each follower its next entries, or a heartbeat (Figure 2, Leaders)."""
        return tuple(self.send_append_or_snapshot(leader, peer) for peer in self.peers(leader))

    def send_append_or_snapshot(self, leader: ServerState, follower: int) -> Send:
        """Send a follower its next entries, as flow control allows; if they are compacted, the snapshot (section 7)."""
        next_index = leader.next_index[follower]
        if self.needs_snapshot(leader.log, next_index):
            if leader.flow[follower] is not Flow.SNAPSHOT:
                return Send(follower, InstallSnapshot(leader.current_term, leader.log.snapshot, leader.read_round))
            next_index = leader.log.first_index  # a heartbeat, which is acknowledged once the snapshot is installed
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
        """Whether the next entry for a follower is compacted (section 7)."""
        return next_index < log.first_index

    def entries_from(self, log: Log, next_index: int, limit: int) -> tuple[int, Entries]:
        """The term of the previous entry, and at most `limit` entries from `next_index` on (Figure 2, Leaders)."""
        return log.term_at(next_index - 1), log.after(next_index - 1, limit)

    # Log replication: a follower receives entries

    def handle_append_entries(self, state: ServerState, leader: int, request: AppendEntries) -> Step:
        """Append the leader's entries if the log contains the previous entry (Figure 2, AppendEntries)."""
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
        response = AppendEntriesResponse(  # later entries of the log may not match
            follower.current_term, success=True, index=last_new_index, read_round=request.read_round
        )
        return Step(follower, (Send(leader, response), ResetElectionTimer()))

    def recognize_leader(self, state: ServerState, leader: int) -> ServerState:
        """Follow the only leader of the term. A candidate gives up, but its vote remains (Figure 2, Candidates)."""
        if state.role is Role.LEADER:
            raise InvariantViolationError(
                f"servers {leader} and {state.id} are both leaders of term {state.current_term}"
            )
        return replace(state, role=Role.FOLLOWER, votes_granted=frozenset(), leader_id=leader)

    def log_matches(self, log: Log, prev_log_index: int, prev_log_term: int) -> bool:
        """The consistency check: the log must contain the previous entry (Figure 2, AppendEntries 2).

        Compacted entries are committed, so all leaders have the same ones (section 7).
        """
        return prev_log_index < log.snapshot.last_included_index or log.has_entry(prev_log_index, prev_log_term)

    def conflict_hint(self, log: Log, prev_log_index: int) -> tuple[int, int]:
        """Return the first index of the conflicting term, and that term, so that the leader skips it (section 5.3).

        If the log is too short, return the index after its last entry, and 0.
        """
        if prev_log_index > log.last_index:
            return log.last_index + 1, 0
        term = log.term_at(prev_log_index)
        first_index = log.first_index_of_term(term) or prev_log_index  # None if the term is only in the snapshot
        return min(first_index, prev_log_index), term

    def merged_log(self, log: Log, prev_log_index: int, entries: Entries) -> Log:
        """Delete the first conflicting entry and all after it, then append new entries (AppendEntries 3 and 4).

        Without a conflict, nothing is deleted: the request may be old, and later entries may already be acknowledged.
        """
        for index, entry in enumerate(entries, prev_log_index + 1):
            if index >= log.first_index and not log.has_entry(index, entry.term):
                return log.up_to(index - 1).extended(entries[index - prev_log_index - 1 :])
        return log

    def follower_commit_index(self, commit_index: int, leader_commit: int, last_new_index: int) -> int:
        """The leader's commit index, but only as far as the logs are known to match (AppendEntries 5)."""
        return max(commit_index, min(leader_commit, last_new_index))

    # Log replication: the leader receives responses

    def handle_append_entries_response(
        self, state: ServerState, follower: int, response: AppendEntriesResponse
    ) -> Step:
        """Update how far a follower's log matches (Figure 2, Leaders).

        Each response, also a rejection, counts for the pending reads: it shows that the follower is in the same term.
        """
        is_late = state.role is not Role.LEADER or response.term != state.current_term
        if is_late or follower >= len(state.match_index):  # or from a server that has not joined
            return Step(state)
        state, reads = self.confirm_reads(state, follower, response.read_round)
        handle = self.handle_acknowledgement if response.success else self.handle_rejection
        handled = handle(state, follower, response)
        return Step(handled.state, reads + handled.outputs)

    def handle_acknowledgement(self, state: ServerState, follower: int, response: AppendEntriesResponse) -> Step:
        """Advance the follower's match_index, and commit entries that a quorum has (Figure 2, Leaders).

        The followers learn a new commit index immediately.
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
        lacks_commit_index = state.next_index[follower] <= leader.commit_index  # a heartbeat commits no later entry
        if lacks_commit_index or leader.next_index[follower] <= leader.log.last_index:
            return Step(leader, (self.send_append_or_snapshot(leader, follower),))
        return Step(leader)

    def advanced_match_index(self, match_index: int, acknowledged: int) -> int:
        """match_index never decreases, because responses may be reordered (Figure 2, State)."""
        return max(match_index, acknowledged)

    def commit(self, state: ServerState) -> Step:
        """Commit the entries that a quorum has, and send the followers their next entries (Figure 2, Leaders)."""
        leader = replace(state, commit_index=self.leader_commit_index(state))
        sends = tuple(send for send in self.broadcast(leader) if not self.awaits_response(leader, send.to))
        return Step(self.step_down_in_term(leader) if self.must_step_down(leader) else leader, sends)

    def must_step_down(self, leader: ServerState) -> bool:
        """A leader that is not a voter leads until its last change and an entry of its term are committed.

        It is a removed server (thesis 4.2.2) or a learner. From then on, the voters can elect a leader without it.
        """
        is_voter = leader.id in self.configuration(leader).all_voters
        return not is_voter and self.is_last_change_committed(leader) and self.has_committed_in_term(leader)

    def leader_commit_index(self, state: ServerState) -> int:
        """The highest index that a quorum has, if that entry is of the leader's own term (section 5.4.2).

        Entries of earlier terms are committed only together with it: alone, they could still be overwritten (Figure 8).
        """
        held = self.index_held_by_quorum(state)
        advances = held > state.commit_index and state.log.term_at(held) == state.current_term
        return held if advances else state.commit_index

    def index_held_by_quorum(self, state: ServerState) -> int:
        """The highest index up to which a quorum has the leader's log (section 5.3 and 6)."""
        return min(
            greatest_index_held_by(self.quorum(len(voters)), [state.match_index[voter] for voter in voters])
            for voters in self.configuration(state).voter_sets
        )

    def handle_rejection(self, state: ServerState, follower: int, response: AppendEntriesResponse) -> Step:
        """Try an earlier next_index (Figure 2, Leaders)."""
        if not self.counts_rejection(state, follower, response):
            return Step(state)
        leader = self.probing_from(state, follower, self.next_index_after_rejection(state, response))
        return Step(leader, (self.send_append_or_snapshot(leader, follower),))

    def counts_rejection(self, state: ServerState, follower: int, response: AppendEntriesResponse) -> bool:
        """A rejection counts only if it answers a message in flight, or the last probe (section 5.3).

        Up to match_index the logs are known to match, so a rejection there is old. Reacting to it would repeat the same
        entries without end. A response with index 0 only reports a newer term, and is also ignored.
        """
        flow = state.flow[follower]
        last_sent = state.next_index[follower] - 1
        is_answer = response.index <= last_sent if flow is Flow.REPLICATE else response.index == last_sent
        return is_answer and response.index > state.match_index[follower] and flow is not Flow.SNAPSHOT

    def next_index_after_rejection(self, state: ServerState, response: AppendEntriesResponse) -> int:
        """The index after the leader's last entry of the conflicting term (end of section 5.3).

        If the leader has no such entry up to the rejected index, it skips all entries of that term. The result is never
        greater than the rejected index, so each rejection makes progress.
        """
        shared = state.log.last_index_of_term(response.conflict_term, response.index)
        return response.conflict_index if shared is None else shared + 1

    # Log compaction (section 7)

    def handle_compact(self, state: ServerState, request: Compact) -> Step:
        """Replace applied entries by a snapshot of the state machine, unless there is a later one (section 7)."""
        if request.last_included_index < state.log.first_index:
            return Step(state)
        return Step(replace(state, log=self.compacted_log(state.log, request.last_included_index, request.content)))

    def compacted_log(self, log: Log, index: int, content: bytes) -> Log:
        """Replace the entries up to `index` by a snapshot that has the term of the last one (section 7)."""
        return log.compacted_to(Snapshot(index, log.term_at(index), content, log.configuration_at(index)))

    def handle_install_snapshot(self, state: ServerState, leader: int, request: InstallSnapshot) -> Step:
        """Install the leader's snapshot if it is more recent than the state machine (Figure 13).

        The response is that to AppendEntries: the follower has all entries up to the snapshot's last one.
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
        """Ignore an old snapshot, which contains no new committed entries (section 7)."""
        return snapshot.last_included_index > state.commit_index

    def restored(self, state: ServerState, snapshot: Snapshot) -> ServerState:
        """Reset the state machine to the snapshot; all its entries are committed (Figure 13, step 8)."""
        log = self.installed_log(state.log, snapshot)
        return replace(state, log=log, commit_index=snapshot.last_included_index)

    def installed_log(self, log: Log, snapshot: Snapshot) -> Log:
        """Keep the entries after the snapshot if the log contains its last entry (Figure 13, steps 6 and 7)."""
        if log.has_entry(snapshot.last_included_index, snapshot.last_included_term):
            return log.compacted_to(snapshot)
        return Log((), snapshot)

    # Membership changes (section 6; thesis, chapter 4)

    def configuration_after(self, state: ServerState, change: Change | JointChange | None) -> Configuration | None:
        """The configuration after a change; None if there is none, or if it is not possible now (thesis 4.1)."""
        members = self.configuration(state)
        if change is None or members.outgoing or not self.may_change(state):
            return None
        greatest_id = min(self.number_of_ids(members), MAX_SERVER_ID)
        if isinstance(change, JointChange):
            return entering_joint(members, change, greatest_id)
        return after_single_change(members, change, greatest_id)

    def may_change(self, state: ServerState) -> bool:
        """Whether a leader may append the next configuration (thesis 4.1)."""
        return self.is_last_change_committed(state) and self.has_committed_in_term(state)

    def number_of_ids(self, configuration: Configuration) -> int:
        """The number of server ids so far, those of removed servers and of spares included."""
        return max(self.id_count, 1 + max(configuration.members | configuration.removed))

    def is_last_change_committed(self, state: ServerState) -> bool:
        """The configuration changes one step at a time, so that any two quorums in use share a server (thesis 4.1)."""
        return all(index <= state.commit_index for index in state.log.changes)

    def has_committed_in_term(self, state: ServerState) -> bool:
        """A leader first commits an entry of its own term (the correction of 2015 to thesis 4.1).

        Otherwise an earlier leader's change could be uncommitted elsewhere, and two leaders would differ by two voters.
        """
        return state.log.term_at(state.commit_index) == state.current_term

    # The end of a leadership (thesis 3.10 and 6.2)

    def handle_check_quorum(self, state: ServerState) -> Step:
        """Step down, because no quorum has responded for an election timeout (thesis 6.2)."""
        if state.role is not Role.LEADER:
            return Step(state)
        return Step(self.step_down_in_term(state), (ResetElectionTimer(),))

    def step_down_in_term(self, state: ServerState) -> ServerState:
        """Become a follower of the current term; the vote for itself remains (thesis 6.2)."""
        return self.follower_in_term(state, state.current_term, state.voted_for)

    def handle_transfer_leadership(self, state: ServerState, request: TransferLeadership) -> Step:
        """Ask a follower to take over, or first send it the entries that it lacks (thesis 3.10)."""
        if state.role is not Role.LEADER or request.target == state.id:
            return Step(state)
        if not self.may_take_over(state, request.target):
            return Step(state, (self.send_append_or_snapshot(state, request.target),))
        return Step(state, (Send(request.target, TimeoutNow(state.current_term)),))

    def may_take_over(self, state: ServerState, follower: int) -> bool:
        """Whether a follower has the leader's complete log, and can so be elected (thesis 3.10, step 2)."""
        return state.match_index[follower] == state.log.last_index

    def handle_timeout_now(self, state: ServerState, request: TimeoutNow) -> Step:
        """Start an election immediately (thesis 3.10)."""
        if state.role is Role.LEADER or not (self.obeys_timeout_now(state, request) and self.may_campaign(state)):
            return Step(state)
        return self.start_election(state, is_transfer=True)

    def obeys_timeout_now(self, state: ServerState, request: TimeoutNow) -> bool:
        """Whether the leader of the current term requests the election (thesis 3.10)."""
        return request.term == state.current_term

    # Linearizable reads without log entries: ReadIndex (thesis 6.4)
    #
    # The leader saves its commit index as the read index. Then it confirms by a round of heartbeats that it is still
    # the leader. The client's server answers when it has applied the entry at the read index.

    def handle_read_request(self, state: ServerState, origin: int, request: ReadRequest | ReadIndexRequest) -> Step:
        """Start a client's read; a follower asks the leader for the read index (thesis 6.4)."""
        if state.role is Role.LEADER:
            return self.start_read(state, origin, request.request_id)
        if isinstance(request, ReadIndexRequest):
            return Step(state)
        return self.to_leader(state, ReadIndexRequest(state.current_term, request.request_id))

    def start_read(self, state: ServerState, origin: int, request_id: int) -> Step:
        """Save the read index and start a round of heartbeats (thesis 6.4, steps 2 and 3)."""
        read_round = state.read_round + 1
        read = PendingRead(request_id, origin, read_round, self.read_index(state))
        leader = replace(state, read_round=read_round, pending_reads=(*state.pending_reads, read))
        heartbeats = self.broadcast(leader)
        leader, responses = self.confirm_reads(leader, leader.id, read_round)
        return Step(leader, heartbeats + responses)

    def read_index(self, state: ServerState) -> int:
        """The index that must be applied before the read is answered (thesis 6.4, step 1).

        This is the commit index, or the index of the leader's first entry in its term if that is not committed yet. A
        new leader's commit index can be lower than the previous leader's. Its first entry, the no-op, comes after all
        entries that the previous leader has committed.
        """
        if state.log.term_at(state.commit_index) == state.current_term:
            return state.commit_index
        return max(state.commit_index, state.log.first_index_of_term(state.current_term) or 0)

    def confirm_reads(self, state: ServerState, server: int, read_round: int) -> tuple[ServerState, tuple[Send, ...]]:
        """Count a response to a heartbeat round; answer the reads that it confirms (thesis 6.4, step 3)."""
        if read_round <= state.acked_round[server]:
            return state, ()
        return self.answer_confirmed_reads(replace(state, acked_round=with_item(state.acked_round, server, read_round)))

    def answer_confirmed_reads(self, leader: ServerState) -> tuple[ServerState, tuple[Send, ...]]:
        """Tell the server of each read that a quorum has confirmed its read index (thesis 6.4, step 3)."""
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
        """Whether a quorum has answered a heartbeat that was sent after the read arrived (thesis 6.4)."""
        answered = (server for server, acked in enumerate(state.acked_round) if acked >= read.read_round)
        return self.is_quorum(state, {state.id, *answered})

    def handle_read_index_response(self, state: ServerState, response: ReadIndexResponse) -> Step:
        """Save the read index until it is applied (thesis 6.4, step 4).

        The term does not matter: the sender was the leader after the read had started.
        """
        read = ConfirmedRead(response.request_id, response.read_index)
        if read in state.confirmed_reads:
            return Step(state)
        return Step(replace(state, confirmed_reads=(*state.confirmed_reads, read)))

    def release_reads(self, state: ServerState) -> tuple[ServerState, tuple[ReadReady, ...]]:
        """Remove the reads whose index is applied, and answer them (thesis 6.4, step 4)."""
        ready = tuple(read for read in state.confirmed_reads if read.read_index <= state.commit_index)
        if not ready:
            return state, ()
        waiting = tuple(read for read in state.confirmed_reads if read not in ready)
        return replace(state, confirmed_reads=waiting), tuple(ReadReady(read.request_id) for read in ready)

    # Durability (Figure 2, State: "updated on stable storage before responding to RPCs")

    def durable_writes(self, before: ServerState, after: ServerState) -> tuple[Persist, ...]:
        """Write term, vote and log atomically, so that a crash cannot separate them (Figure 2, State)."""
        return () if durable(before) == durable(after) else (persist_change(before.log, after),)

    def order_outputs(self, writes: tuple[Persist, ...], others: tuple[Output, ...]) -> tuple[Output, ...]:
        """Persist first: messages and responses may depend on the write (Figure 2, State)."""
        return (*writes, *others)

    def may_write_last(self, disk: DurableState, state: ServerState) -> bool:
        """Whether a driver may execute the other outputs first, and then make a state durable (thesis 10.2.1).

        So a leader writes its new entries while its followers do. A crash may lose them, so none may be committed, and
        the driver gives no further input until they are written: the core counts its own last index.
        """
        return self.lacks_only_new_entries(disk, state) and state.commit_index <= disk.log.last_index

    def lacks_only_new_entries(self, disk: DurableState, state: ServerState) -> bool:
        """Whether a leader's disk has its state, except for the last entries of its own term (thesis 10.2.1).

        None may be a membership change: a driver acts on that at once, by opening and closing connections.
        """
        written = len(disk.log.entries)
        if state.role is not Role.LEADER or written >= len(state.log.entries):
            return False
        log = Log(state.log.entries[:written], state.log.snapshot, state.log.changes)
        is_own = state.log.entries[written].term == state.current_term
        return is_own and disk == DurableState(state.current_term, state.voted_for, log)


def applied_outputs(before: ServerState, after: ServerState) -> tuple[Output, ...]:
    """Return the outputs that restore a new snapshot, and apply the newly committed entries (Figure 2, All servers)."""
    snapshot = after.log.snapshot
    restore = (Restore(snapshot),) if snapshot.last_included_index > before.commit_index else ()
    first = max(before.commit_index + 1, after.log.first_index)
    last = min(after.commit_index, after.log.last_index)
    return (*restore, *(Apply(index, after.log.entry_at(index)) for index in range(first, last + 1)))


def persist_change(log: Log, after: ServerState) -> Persist:
    """Return the write for the state `after`, if the durable log is `log`: the entries from the first difference on."""
    snapshot = after.log.snapshot if after.log.snapshot != log.snapshot else None
    old, new = (log.compacted_to(snapshot) if snapshot else log).entries, after.log.entries
    equal = min(len(old), len(new))
    if old[:equal] != new[:equal]:  # fast for the usual case
        equal = next(position for position, (a, b) in enumerate(zip(old, new, strict=False)) if a != b)
    return Persist(after.current_term, after.voted_for, after.log.first_index + equal, new[equal:], snapshot)


def persisted(disk: DurableState, write: Persist) -> DurableState:
    """Return the durable state after a write."""
    log = disk.log.compacted_to(write.snapshot) if write.snapshot else disk.log
    return DurableState(write.current_term, write.voted_for, log.up_to(write.first_index - 1).extended(write.entries))
