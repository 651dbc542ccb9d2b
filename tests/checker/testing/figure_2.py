"""The message handlers of Figure 2 of the Raft paper. `planted.py` edits this text to plant bugs."""

from raftproof.testing import (
    AppendEntries,
    AppendEntriesResponse,
    RequestVote,
    RequestVoteResponse,
    State,
)


def handle(state: State, message):
    if message.term > state.term:
        state = state.replace(term=message.term, vote=None, role="follower")
    return HANDLERS[type(message)](state, message)


def request_vote(state: State, request: RequestVote):
    is_up_to_date = (request.last_term, request.last_index) >= (state.term_at(len(state.log)), len(state.log))
    granted = request.term == state.term and state.vote in (None, request.sender) and is_up_to_date
    if granted:
        state = state.replace(vote=request.sender)
    return state, [RequestVoteResponse(sender=state.name, to=request.sender, term=state.term, granted=granted)]


def append_entries(state: State, request: AppendEntries):
    address = {"sender": state.name, "to": request.sender, "term": state.term}
    if request.term < state.term:
        return state, [AppendEntriesResponse(success=False, **address)]
    state = state.replace(role="follower")
    if request.prev_index > len(state.log) or state.term_at(request.prev_index) != request.prev_term:
        return state, [AppendEntriesResponse(success=False, **address)]
    log = list(state.log)
    for index, entry in enumerate(request.entries, request.prev_index + 1):
        if index <= len(log) and log[index - 1].term != entry.term:
            del log[index - 1 :]
        if index > len(log):
            log.append(entry)
    last_new = request.prev_index + len(request.entries)
    commit = max(state.commit, min(request.commit, last_new))
    return state.replace(log=log, commit=commit), [AppendEntriesResponse(success=True, index=last_new, **address)]


def request_vote_response(state: State, response: RequestVoteResponse):
    if state.role != "candidate" or response.term < state.term or not response.granted:
        return state, []
    state = state.replace(votes={*state.votes, response.sender})
    if len(state.votes) > len(state.servers) // 2:
        state = state.replace(role="leader", match=dict.fromkeys(state.peers, 0))
        state = state.replace(next=dict.fromkeys(state.peers, len(state.log) + 1))
    return state, []


def append_entries_response(state: State, response: AppendEntriesResponse):
    peer = response.sender
    if state.role != "leader" or response.term != state.term:
        return state, []
    if not response.success:
        return state.replace(next=state.next | {peer: max(1, state.next[peer] - 1)}), []
    matched = max(state.match[peer], response.index)
    state = state.replace(match=state.match | {peer: matched}, next=state.next | {peer: matched + 1})
    for index in range(len(state.log), state.commit, -1):
        copies = 1 + sum(match >= index for match in state.match.values())
        if copies > len(state.servers) // 2 and state.term_at(index) == state.term:
            return state.replace(commit=index), []
    return state, []


HANDLERS = {
    RequestVote: request_vote,
    AppendEntries: append_entries,
    RequestVoteResponse: request_vote_response,
    AppendEntriesResponse: append_entries_response,
}
