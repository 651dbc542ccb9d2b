"""The duties of candidates and voters."""

from collections.abc import Iterator

from raftproof.judging.adapter.duties.definition import Due, Turn, duty
from raftproof.judging.adapter.duties.inferred_state import is_grant
from raftproof.judging.adapter.duties.run_history import FROM_LEADER, TO_LEADER, VOTE_REQUESTS, VOTES
from raftproof.oracle import trace_format as msg

AWAITED_VOTE = {"pre-candidate": msg.PreVoteResponse, "candidate": msg.RequestVoteResponse}

# Candidates


@duty(
    "other",
    "timeout",
    neglect="does not campaign at its election timeout",
    source="Figure 2",
    step_lemmas=("campaigns_when_it_must",),
)
def campaign_at_timeout(turn: Turn) -> Iterator[Due]:
    """A voter whose election timer expires begins a campaign."""
    if turn.before.may_campaign:
        asks_for_votes = any(isinstance(message, VOTE_REQUESTS) for message in turn.sends)
        yield Due(turn.begins_campaign or asks_for_votes or turn.is_elected)


@duty(
    "other",
    neglect="begins a campaign without an election timeout or a transfer",
    source="Figure 2",
    step_lemmas=("advances_for_a_reason",),
)
def campaign_for_a_reason(turn: Turn) -> Iterator[Due]:
    """A voter campaigns only at an election timeout, or because its leader asks it to."""
    may_time_out = turn.input == "timeout" or (turn.duration and turn.history.has_ticks)
    has_reason = may_time_out or turn.input in (msg.TimeoutNow, msg.PreVoteResponse)
    if not has_reason and turn.is_steady_voter(turn.server) and not turn.may_be_sole_voter:
        yield Due(not turn.begins_campaign)


@duty(
    "other",
    "timeout",
    "tick",
    neglect="enters a new term without asking for pre-votes, although PreVote is on",
    source="thesis 9.6",
)
def ask_before_a_new_term(turn: Turn) -> Iterator[Due]:
    """With PreVote, a server asks for pre-votes before it enters a new term."""
    if turn.history.options.pre_vote and turn.begins_campaign and not turn.may_be_sole_voter:
        yield Due(turn.after.term == turn.before.term)


@duty(
    "other",
    "timeout",
    "tick",
    msg.TimeoutNow,
    neglect="campaigns, although it has not applied a committed membership change",
    source="thesis 4.1",
)
def apply_changes_before_campaigning(turn: Turn) -> Iterator[Due]:
    """If membership changes take effect when applied, a server applies the committed ones before it campaigns."""
    server = turn.before
    committed = [members for index, members in server.changes if index <= server.state.commit][-1]
    is_outdated = server.state.configuration is not None and not server.state.configuration.has_voters_of(committed)
    if is_outdated and server.has_change_in(turn.after.applied, server.state.commit):
        yield Due(not turn.begins_campaign)


@duty(
    "other",
    neglect="campaigns without asking server {peer}, which is a voter",
    source="Figure 2",
    step_lemmas=("campaigns_when_it_must",),
)
def ask_all_voters(turn: Turn) -> Iterator[Due]:
    """A server that campaigns asks every other voter."""
    if turn.begins_campaign and turn.after.role != "leader" and turn.is_steady_voter(turn.server):
        for peer in turn.others:
            if all(members.is_voter(peer) for members in turn.after.configurations):
                yield Due(turn.sends_to(peer), peer)


@duty(
    "other",
    *VOTES,
    neglect="does not advance, although it has {0} votes including its own, which is a quorum",
    source="Figure 2",
    step_lemmas=("counts_votes",),
)
def win_with_a_quorum(turn: Turn) -> Iterator[Due]:
    """A candidate with a quorum of votes becomes leader. A pre-candidate with a quorum becomes a candidate."""
    campaign = turn.memory.campaign
    if campaign and turn.input is AWAITED_VOTE.get(turn.before.role) and campaign.is_granted_by(turn.delivery):
        granted = {*campaign.granted, turn.message.sender}
        if turn.before.is_voter(turn.server) and turn.before.is_quorum(granted):
            yield Due(turn.after.role not in (turn.before.role, "follower"), turn.sender, values=(len(granted),))


@duty(
    "other",
    msg.PreVoteResponse,
    neglect="enters a new term, although no quorum has granted it a pre-vote in this round",
    source="thesis 9.6",
    step_lemmas=("waits_for_a_quorum", "counts_only_granted_pre_votes"),
)
def wait_for_pre_votes(turn: Turn) -> Iterator[Due]:
    """A pre-candidate becomes a candidate only if a quorum has granted pre-votes during its current campaign."""
    campaign = turn.memory.campaign
    if campaign and turn.before.role == "pre-candidate" and turn.after.role in ("candidate", "leader"):
        granted = campaign.maybe_granted | ({turn.message.sender} if is_grant(turn.message) else set())
        yield Due(turn.before.may_be_quorum(granted) or turn.after.may_be_quorum(granted), turn.sender)


@duty(
    "other",
    *VOTES,
    *TO_LEADER,
    "heartbeat",
    "propose",
    "read",
    neglect="gives up a campaign that it can still win",
    source="Figure 2",
    step_lemmas=("counts_votes",),
)
def keep_campaigning(turn: Turn) -> Iterator[Due]:
    """A campaign goes on until it is decided, a leader or a newer term appears, or the election timer expires."""
    campaign, before, after = turn.memory.campaign, turn.before, turn.after
    if campaign and before.role in AWAITED_VOTE and before.is_voter(turn.server) and after.term == before.term:
        refused = campaign.refused | ({turn.sender} if turn.input in VOTES and not is_grant(turn.message) else set())
        if before.is_quorum(turn.history.views.keys() - refused):
            yield Due(after.role != "follower", turn.sender)


# Voters


def deserves_vote(turn: Turn) -> bool:
    """Return whether a vote request is for a newer term, and shows an up-to-date log."""
    request, voter = turn.message, turn.before
    assert isinstance(request, VOTE_REQUESTS)
    is_up_to_date = (request.last_term, request.last_index) >= voter.log_position
    return request.term > voter.term and is_up_to_date


def may_hear_leader(turn: Turn) -> bool:
    """Return whether the server may believe that a leader is alive, and so may ignore vote requests (thesis 4.2.3)."""
    lease_tick, clock = turn.memory.lease_tick, turn.history.clock
    if turn.before.role == "leader" or turn.event.hears_leader:
        return True
    if turn.history.options.ticks:
        return lease_tick is not None and turn.at.tick - lease_tick <= clock.max_election_ticks
    return lease_tick is not None and "hears_leader" not in turn.history.can


def grants_vote(turn: Turn) -> bool:
    return any(is_grant(message) and message.to == turn.sender for message in turn.sends)


@duty(
    "other",
    *VOTE_REQUESTS,
    neglect=(
        "does not grant the request of server {peer} for term {0}, although its own term is only {1}, it has no "
        "leader, and the candidate's log is up to date"
    ),
    source="Figure 2",
    step_lemmas=("grants_its_vote",),
)
def grant_a_free_vote(turn: Turn) -> Iterator[Due]:
    """A voter that has no leader and has not voted grants its vote or pre-vote to a voter with an up-to-date log."""
    are_voters = turn.before.is_voter(turn.server) and turn.before.is_voter(turn.message.sender)
    if are_voters and deserves_vote(turn) and not may_hear_leader(turn):
        yield Due(grants_vote(turn), turn.sender, values=(turn.message.term, turn.before.term))


@duty(
    "other",
    *VOTE_REQUESTS,
    neglect="does not grant the request of server {peer}, which takes it for a voter",
    source="thesis 4.1",
    step_lemmas=("grants_its_vote",),
)
def vote_as_a_learner(turn: Turn) -> Iterator[Due]:
    """A learner or a new server grants its vote, because it may have become a voter without knowing it yet."""
    is_asked = not turn.before.may_be_voter(turn.server) and turn.before.is_voter(turn.message.sender)
    if is_asked and deserves_vote(turn) and not may_hear_leader(turn):
        yield Due(grants_vote(turn), turn.sender)


@duty(
    "other",
    *VOTE_REQUESTS,
    neglect="does not grant the request of server {peer}, of whose addition it has not heard",
    source="thesis 4.1",
    step_lemmas=("grants_its_vote",),
)
def vote_for_an_unknown_server(turn: Turn) -> Iterator[Due]:
    """A voter grants its vote even to a server whose addition is not in the voter's log yet."""
    is_asked = turn.before.is_voter(turn.server) and turn.before.is_unknown(turn.message.sender)
    if is_asked and deserves_vote(turn) and not may_hear_leader(turn):
        yield Due(grants_vote(turn), turn.sender)


@duty(
    "any",
    *VOTE_REQUESTS,
    neglect="lets the campaign of server {peer} disturb a working leader",
    source="thesis 4.2.3",
)
def ignore_disruptive_servers(turn: Turn) -> Iterator[Due]:
    """A server that has just heard its leader, or that leads, neither votes for a candidate nor adopts its term."""
    heard, clock = turn.memory.heard_leader, turn.history.clock
    if turn.before.role == "leader":
        heard = None if turn.leadership.was_asked_to_transfer else turn.leadership.answered_by_quorum(turn)
    if heard and turn.delivery.reason == "timeout" and turn.message.term > turn.before.term:
        is_recent = turn.history.has_ticks and turn.at.tick - heard.tick <= clock.heartbeat_ticks
        if is_recent or turn.event.hears_leader:
            yield Due(not grants_vote(turn) and turn.after.term == turn.before.term, turn.sender)


# Terms


@duty(
    "any",
    *FROM_LEADER,
    *TO_LEADER,
    *VOTES,
    neglect="stays in term {0}, although a message of server {peer} has term {1}",
    source="Figure 2",
    step_lemmas=("adopts_newer_term",),
)
def adopt_a_newer_term(turn: Turn) -> Iterator[Due]:
    """A server adopts a newer term that it sees in a leader's message, or in a rejection of its own request."""
    message, server = turn.message, turn.before

    def has_adopted(later: Turn) -> bool:
        # A server that has adopted the term campaigns for a later one.
        return later.after.term > message.term if later.campaigns_when_idle else later.after.term >= message.term

    is_awaited = turn.input in TO_LEADER if server.role == "leader" else turn.input is AWAITED_VOTE.get(server.role)
    if message.term > server.term and server.is_member(message.sender) and server.is_member(turn.server):
        is_refusal = is_awaited and not is_grant(message)
        if turn.input in FROM_LEADER or (is_refusal and turn.answered_request):
            due = Due(turn.after.term >= message.term, turn.sender, values=(turn.after.term, message.term))
            yield due._replace(is_met_when_read=has_adopted) if is_refusal else due


@duty(
    "any",
    msg.AppendEntries,
    msg.Heartbeat,
    neglect="does not tell server {peer}, a leader of the old term {0}, that term {1} has begun",
    source="Figure 2",
    step_lemmas=("follows_its_leader",),
)
def answer_an_old_leader(turn: Turn) -> Iterator[Due]:
    """A server replies to a leader of an older term, so that this leader learns the newer term."""
    if turn.message.term < turn.before.term and turn.before.is_member(turn.message.sender):
        yield Due(tells_its_term(turn), turn.sender, values=(turn.message.term, turn.before.term))


@duty(
    "any",
    msg.PreVote,
    neglect="does not tell server {peer}, a pre-candidate of an older term, the newer term",
    source="thesis 9.6",
    step_lemmas=("tells_an_old_candidate",),
)
def answer_an_old_candidate(turn: Turn) -> Iterator[Due]:
    """A server without a leader replies to an outdated pre-vote request, so that the sender learns the newer term."""
    is_known = turn.before.is_voter(turn.message.sender) and turn.before.is_voter(turn.server)
    if turn.message.term < turn.before.term and is_known and not may_hear_leader(turn):
        yield Due(tells_its_term(turn), turn.sender)


def tells_its_term(turn: Turn) -> bool:
    return any(message.to == turn.sender and message.term >= turn.before.term for message in turn.sends)
