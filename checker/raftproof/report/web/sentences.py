"""Steps and messages of any Raft implementation, in the words that one uses at a whiteboard."""

from raftproof.refinement import steps as trace
from raftproof.report.web.page import PageStep, Picture


def entries_text(first: int, last: int) -> str:
    return f"entry {first}" if first == last else f"entries {first} to {last}"


def message_text(message: trace.Message) -> str:
    """Return a message as a noun."""
    match message:
        case trace.RequestVote() | trace.PreVote():
            return f"a {'pre-' * isinstance(message, trace.PreVote)}vote request"
        case trace.RequestVoteResponse(granted=True) | trace.PreVoteResponse(granted=True):
            return f"a {'pre-' * isinstance(message, trace.PreVoteResponse)}vote"
        case trace.AppendEntries(entries=()) | trace.Heartbeat():
            return f"a heartbeat with commit index {message.commit}"
        case trace.AppendEntries():
            return entries_text(message.prev_index + 1, message.prev_index + len(message.entries))
        case trace.AppendEntriesResponse(success=True):
            return f"an acknowledgement of entry {message.index}"
        case trace.AppendEntriesResponse() | trace.RequestVoteResponse() | trace.PreVoteResponse():
            return "a refusal"
        case trace.InstallSnapshot():
            return f"a snapshot up to entry {message.index}"
    return f"a {getattr(message, 'what', '') or type(message).__name__} message"


def add_sentence(shown: PageStep, before: Picture, step: trace.TraceStep) -> None:
    """Describe a step by its effect. For other events than messages and timeouts, the text stays."""
    after = shown.state
    is_elected = after.role == "leader" and (before.role, before.term) != ("leader", after.term)
    commits = after.commit > before.commit and "leader" in (before.role, after.role) and before.term == after.term
    if is_elected:
        voter = f" by the vote of {step.message.sender}" if step.message else ""
        shown.text, shown.badge = f"becomes leader of term {after.term}{voter}", after.term
    elif step.message:
        shown.text = received_text(before, after, step.message, step.sends)
    elif step.event == "timeout":
        effects = {"candidate": f"starts an election for term {after.term}", "pre-candidate": "asks for pre-votes"}
        shown.text = effects.get(after.role, "times out, but starts no election")
    if after.commit > before.commit:
        verb = "commits" if commits or is_elected else "applies"
        shown.text += f" and {verb} {entries_text(before.commit + 1, after.commit)}"
    if step.message and before.role != "follower" == after.role:
        shown.text += "; it steps down"
    shown.is_key = is_elected or commits or step.event == "propose" or shown.kind == "crash"


def received_text(before: Picture, after: Picture, message: trace.Message, sends: tuple[trace.Message, ...]) -> str:
    sender, answer = message.sender, next((sent for sent in sends if sent.to == message.sender), None)
    received = f"{message_text(message)} from {sender}"
    match message, answer:
        case trace.RequestVote(), trace.RequestVoteResponse(granted=True):
            return f"votes for {sender} in term {message.term}"
        case trace.PreVote(), trace.PreVoteResponse(granted=True):
            return f"would vote for {sender} in term {message.term}"
        case _ if message.term < before.term:
            return f"gets {received}, of the old term {message.term}"
        case trace.RequestVote() | trace.PreVote(), _:
            has_voted = after.vote not in ("", sender) and after.term == message.term
            return f"does not vote for {sender} in term {message.term}" + f": its vote is for {after.vote}" * has_voted
        case trace.AppendEntries(), trace.AppendEntriesResponse(success=False):
            position = message.prev_index - before.offset
            lacks = position > len(before.log) or (position > 0 and before.log[position - 1][0] != message.prev_term)
            return f"refuses {received}" + f": it lacks entry {message.prev_index} of term {message.prev_term}" * lacks
    if (before.log, before.offset) == (after.log, after.offset):
        verb = "starts an election for" if after.role == "candidate" else "enters"
        return f"gets {received}" + f", and {verb} term {after.term}" * (after.term > before.term)
    old, new = (dict(enumerate(picture.log, picture.offset + 1)) for picture in (before, after))
    lost = [index for index, entry in old.items() if index > after.offset and new.get(index) != entry]
    return f"stores {received}" + (f", deleting its own {entries_text(lost[0], lost[-1])}" if lost else "")
