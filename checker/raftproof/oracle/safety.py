"""The safety properties that the model checker and the judges decide from the same facts.

Each tool remembers these facts in its own way: a search has the whole history, whereas a trace may lack a server, or
show a vote that a crash undoes. So a tool finds the earlier fact, and a predicate here says whether the property is
violated. The properties of logs are not here, because the tools see different parts of a log: all of it, its terms, or
only the applied entries. `raftproof.second_opinion` shares no definition with the other tools.
"""

type Leader[Server] = tuple[int, Server]
"""A term, and a server that has led it."""

type Vote[Server] = tuple[int, Server | None]
"""A term, and the candidate for which a server has voted in it, if any."""


def violates_election_safety[Server](one: Leader[Server], other: Leader[Server]) -> bool:
    """Return whether two different servers have led the same term."""
    term, server = one
    other_term, other_server = other
    return term == other_term and server != other_server


def violates_one_vote_per_term[Server](earlier: Vote[Server], later: Vote[Server]) -> bool:
    """Return whether a server has changed or forgotten its vote within a term."""
    term, candidate = earlier
    later_term, later_candidate = later
    return term == later_term and candidate is not None and candidate != later_candidate


def violates_linearizable_reads(answered_from: int, acknowledged_before: int) -> bool:
    """Return whether a read's answer, from the entries up to an index, lacks one that was acknowledged before it."""
    return answered_from < acknowledged_before
