"""Say why a guard is false, with the values of the step and in the words of the paper's Figure 2.

Each reason is a clause about "it", the server. A guard without a case here is explained by its meaning alone.
"""

from collections.abc import Iterable, Mapping
from typing import Any

from raftproof.common.wording import listed, server_phrase
from raftproof.oracle.log import SpecLog
from raftproof.oracle.server_state import SpecServer


def reason_about_elections(guard: str, server: SpecServer, given: Mapping[str, Any]) -> str:  # noqa: C901
    """Explain why an election guard is false, or return "" for other guards. `given` holds the action's parameters."""
    term, role = server.current_term, server.reported_role
    match guard:
        case "time-out-while-leading":
            return f"it starts an election, although it leads term {term}"
        case "ask-for-votes-as-follower":
            return f"it asks for votes in term {term}, although it is a {role}"
        case "skip-terms":
            return f"it moves from term {term} to term {given['t']}, in which no server has started an election"
        case "vote-in-another-term":
            _, asked_in, *_ = given["received"].arguments
            return (
                f"it votes for {server_phrase(given['c'])}, which asks in term {asked_in}, but its own term is {term}"
            )
        case "vote-twice":
            first = server_phrase(server.voted_for or "")
            return f"it votes for {server_phrase(given['c'])} in term {term}, in which it has already voted for {first}"
        case "no-up-to-date-check" | "grant-pre-vote-to-any-log":
            vote = "pre-vote" if "pre-vote" in guard else "vote"
            return (
                f"it grants a {vote} to {server_phrase(given['c'])}, whose log {ending(given['i'], given['u'])}, "
                f"although its own log {ending_of(server.log)}, which is more up to date"
            )
        case "pre-vote-for-an-old-term":
            return f"it asks for pre-votes for term {given['t']}, although it has already reached term {term}"
        case "grant-pre-vote-for-an-old-term":
            return f"it grants a pre-vote for term {given['t']}, although it has already reached term {term}"
        case "lead-without-candidacy":
            return f"it becomes the leader of term {term}, although it is a {role} and not a candidate"
        case "lead-without-a-quorum":
            votes = f"the votes of only {servers_text(given['q'])}" if given["q"] else "no votes"
            return f"it becomes the leader of term {term} with {votes}, which is no quorum of {server.configuration}"
    return ""


def reason_about_logs(guard: str, server: SpecServer, given: Mapping[str, Any]) -> str:  # noqa: C901
    """Explain why a replication guard is false, or return "". `given["m"]` is the request that is sent or received."""
    term, log, request = server.current_term, server.log, given["m"]
    match guard:
        case "append-of-any-term":
            return f"it appends an entry of term {given['e'].term} as the leader of term {term}"
        case "append-entries-from-anyone":
            role = server.reported_role
            return f"it sends AppendEntries in term {request.term}, although it is a {role} and not the leader"
        case "send-more-than-the-log":
            return f"it sends a request that ends at index {given['last']}, but its log ends at index {log.last}"
        case "claim-more-as-committed":
            return f"it sends leaderCommit {given['commit']}, but its own commit index is {server.commit_index}"
        case "no-previous-entry-check":
            previous = request.entries.start
            own = f"has term {log.term_at(previous)} there" if previous <= log.last else ending_of(log)
            return f"it accepts a request that follows entry {previous} of term {request.prev_term}, but its log {own}"
        case "refuse-what-matches":
            cut = f" and cuts its log to index {given['i']}" if given["i"] < log.last else ""
            previous = f"entry {request.entries.start} of term {request.prev_term}"
            return f"it refuses a request{cut}, although its log matches up to the preceding {previous}"
        case "refuse-and-delete-more":
            return (
                f"it refuses a request that follows entry {request.entries.start}, and cuts its log from index "
                f"{log.last} to index {given['i']}, but only a conflicting entry and the later ones may be deleted"
            )
        case "acknowledge-what-is-not-committed" if given["i"] > max(log.last, request.entries.last):
            ends = f"the request ends at index {request.entries.last}, and its log at index {log.last}"
            return f"it acknowledges index {given['i']}, but {ends}"
        case "acknowledge-what-is-not-committed" if given["i"] > request.entries.last:
            return (
                f"it acknowledges index {given['i']}, but the request ends at index {request.entries.last}, so its "
                "later entries may differ from the leader's"
            )
        case "acknowledge-what-is-not-committed":
            return (
                f"it acknowledges index {given['i']} without accepting the request, which ends at index "
                f"{request.entries.last}, and its commit index is only {server.commit_index}"
            )
    return ""


def reason_about_commits(guard: str, server: SpecServer, given: Mapping[str, Any]) -> str:
    """Explain why a guard of a commit or a membership change is false, or return "" for other guards."""
    term, log = server.current_term, server.log
    match guard:
        case "commit-what-is-not-there" | "commit-of-old-terms" if given["i"] > log.last:
            return f"it commits entry {given['i']}, but its log {ending_of(log)}"
        case "commit-of-old-terms":
            return (
                f"it commits entry {given['i']} of term {log.term_at(given['i'])} by counting replicas, but the "
                f"leader of term {term} may do that only for an entry of its own term (Figure 8)"
            )
        case "commit-without-a-quorum":
            return (
                f"it commits entry {given['i']}, which in term {term} it knows to be only on "
                f"{servers_text(given['q'])}, and that is no quorum of {server.configuration}"
            )
        case "change-two-servers":
            change = f"from {server.configuration} to {given['e'].configuration}"
            return f"it changes the members {change} at once, so that an old and a new quorum need not overlap"
        case "change-before-the-last-is-committed":
            earlier = f"the change at index {log.last_change(log.last)} is in effect and committed"
            return f"it appends a membership change before {earlier}; its commit index is {server.commit_index}"
        case "change-before-an-own-commit":
            return f"it appends a membership change before it has committed an entry of its own term {term}"
        case "know-more-after-restart":
            return f"it restarts with the commit index {given['commit']}, but had only reached {server.commit_index}"
        case "apply-more-on-restart":
            members = f"the members of entry {given['i']}, {server.configuration_at(given['i'])}"
            reason = f"it restarts with {members}, but its commit index is {given['commit']}"
            advice = "; if the library saves its committed members, report a commit index that includes their entry"
            return reason + (advice if given["i"] <= server.commit_index else "")
    return ""


def reason_of(guard: str, server: SpecServer, given: Mapping[str, Any]) -> str:
    """Explain with the server's actual values why `guard` is false, or return "" if its general description must do."""
    reasons = (
        reason(guard, server, given) for reason in (reason_about_elections, reason_about_logs, reason_about_commits)
    )
    return next(filter(None, reasons), "")


def ending(index: int, term: int) -> str:
    return f"ends with entry {index} of term {term}" if index else "is empty"


def ending_of(log: SpecLog) -> str:
    return ending(log.last, log.term_at(log.last))


def servers_text(servers: Iterable[str]) -> str:
    return listed([server_phrase(server) for server in sorted(servers)])
