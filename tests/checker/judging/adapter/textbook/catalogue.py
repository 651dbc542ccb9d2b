"""The mistakes that people make when they implement Raft. Each can violate a safety property.

The list follows Figure 2 of the paper: what must be saved, the rules for each request and role, and what must be reset
at a new term, role or leader. It ends with the best-known mistakes in reads, snapshots and membership changes.
"""

from tests.checker.judging.adapter.textbook.planting import Edits, Mistake

# The places in raft.c that several mistakes change

APPENDS = "    r->log[count] = *entry;\n"
BECOMES = "    r->role = role;\n"
FOLLOWS = "    become(r, RAFT_FOLLOWER);\n    RaftMessage response"
RESETS_VOTES = "    r->role = role;\n    r->votes = 0;\n"
RESTORES = ".term = term, .vote = vote,"
NOTES_UNSAVED_VOTE = "r->has_unsaved_vote |= term != r->term || vote != r->vote;"
VOTES_FOR_ITSELF = "    set_vote(r, r->term + 1, r->options.id);\n    save_vote(r);\n"
COUNTS_VOTE = "    r->votes |= only(voter);\n"
LAST_TERM = "uint64_t last_term = term_at(r, r->last);"
UP_TO_DATE = "m->index_term > last_term || (m->index_term == last_term && m->index >= r->last)"
IS_CONSISTENT = "} else if (has_entry(r, m->index, m->index_term)) {"
FOLLOWER_SAVES = "    save_entries(r, m->index + known + 1);\n"
FOLLOWER_COMMITS = "commit_up_to(r, min(m->commit, response.index));"
HOLDS_ENTRY = "if (r->progress[id].match >= index) holders"
RECORDS_MATCH = "progress->match = m->index;"
STARTS_NEXT_INDEX = "r->progress[id].next = r->last;"
IS_OF_OWN_TERM = " && index >= r->no_op_index"
MAJORITY = "2 * size_of(servers & voters) > size_of(voters)"


def after(place: str, code: str) -> Edits:
    return {place: f"{place} {code}\n"}


def before(place: str, code: str) -> Edits:
    return {place: f"{code}\n{place}"}


def skips_the_term_check(condition: str) -> Edits:
    """Handle a message of an older term like one of the current term."""
    check = "m->term < r->term + has_future_term"
    return {check: f"{check} && !({condition})"}


def keeps_its_role(condition: str) -> Edits:
    """Adopt a message's newer term without becoming a follower."""
    steps_down = "become(r, RAFT_FOLLOWER);\n        set_vote("
    return {steps_down: f"if (!({condition})) {steps_down}"}


def remembers_match_indexes(update: str) -> Edits:
    """Count match indexes that `become` does not reset. `update` runs at each acknowledgement."""
    counts_old_match = {HOLDS_ENTRY: "if (max(r->progress[id].match, r->old_match[id]) >= index) holders"}
    return {**counts_old_match, **after(RECORDS_MATCH, update)}


def caches_the_last_term(condition: str) -> Edits:
    """Let a voter use a cached term of its last entry, which an append updates only under the condition."""
    update = f"if ({condition}) r->last_term = entry->term, r->last_index = r->last + 1;"
    use = "uint64_t last_term = r->last == r->snapshot.index ? r->snapshot.term : r->last_term;"
    return {**after(APPENDS, update), LAST_TERM: use}


STARTS_WITH_A_HEARTBEAT = {STARTS_NEXT_INDEX: "r->progress[id].next = r->last + 1;"}
"""No mistake, but a common design: a new leader's first message has no entries."""

TRACKS_TRANSFERS = {
    **after(BECOMES, "r->is_transferring = false;"),
    **after("    send_to(r, target, (RaftMessage){.type = RAFT_TIMEOUT_NOW});\n", "r->is_transferring = true;"),
}

TRUSTS_ITS_MATCH = {
    IS_CONSISTENT: "} else if (m->index <= min(r->matched, r->last) || has_entry(r, m->index, m->index_term)) {",
    **after(FOLLOWER_COMMITS, "r->matched = response.index;"),
}

PERSISTENT_STATE = {
    "vote-is-not-restored": Mistake({RESTORES: ".term = term,"}),
    "term-is-restored-from-the-last-entry": Mistake(
        {RESTORES: ".term = snapshot.term,", **after(APPENDS, "r->term = max(r->term, entry->term);")}
    ),
    "vote-is-saved-only-with-a-new-term": Mistake({NOTES_UNSAVED_VOTE: "r->has_unsaved_vote |= term != r->term;"}),
    "term-is-saved-only-with-a-vote": Mistake({NOTES_UNSAVED_VOTE: "r->has_unsaved_vote |= vote != 0;"}),
    "own-vote-is-not-saved": Mistake(
        {VOTES_FOR_ITSELF: "set_vote(r, r->term + 1, 0); save_vote(r); r->vote = r->options.id;\n"}
    ),
    "candidate-saves-nothing": Mistake({VOTES_FOR_ITSELF: "r->term++; r->vote = r->options.id;\n"}),
    "vote-is-sent-before-it-is-saved": Mistake(
        {"save_vote(r);\n    message.from": "if (message.type != RAFT_VOTE_RESPONSE) save_vote(r); message.from"},
        ("crash_after",),
    ),
    "entries-are-acknowledged-before-they-are-saved": Mistake(
        {
            FOLLOWER_SAVES: "r->counter = m->index + known + 1;\n",
            **after(
                "    send_to(r, m->from, response);\n", "if (r->counter) save_entries(r, r->counter); r->counter = 0;"
            ),
        },
        ("crash_after",),
    ),
    "leader-commits-before-it-saves": Mistake(
        {
            "    save_entries(r, r->last);\n": "",
            "    advance_commit(r);\n    announce_progress(r);\n": (
                "advance_commit(r); announce_progress(r); save_entries(r, r->last);\n"
            ),
        },
        ("crash_after",),
    ),
    "overwritten-entries-are-not-saved": Mistake(
        {
            **before("    truncate_log(r, m->index + known);\n", "uint64_t saved = r->last;"),
            FOLLOWER_SAVES: "if (r->last > saved) save_entries(r, m->index + known + 1);\n",
        }
    ),
}

REQUEST_VOTE = {
    "votes-in-an-older-term": Mistake(
        {
            **skips_the_term_check("m->type == RAFT_VOTE"),
            ".type = RAFT_VOTE_RESPONSE, .ok = true": ".type = RAFT_VOTE_RESPONSE, .term = m->term, .ok = true",
        }
    ),
    "votes-for-every-candidate": Mistake({"!r->vote || r->vote == m->from": "true"}),
    "does-not-record-its-vote": Mistake({"        set_vote(r, r->term, m->from);\n": ""}),
    "votes-for-any-log": Mistake({UP_TO_DATE: "true"}),
    "compares-only-the-last-index": Mistake({UP_TO_DATE: "m->index >= r->last"}),
    "compares-only-the-last-term": Mistake({UP_TO_DATE: "m->index_term >= last_term"}),
    "votes-for-a-later-term-or-a-longer-log": Mistake({UP_TO_DATE: "m->index_term > last_term || m->index >= r->last"}),
    "compares-the-length-first": Mistake(
        {UP_TO_DATE: "m->index > r->last || (m->index == r->last && m->index_term >= last_term)"}
    ),
    "compares-with-its-commit-index": Mistake({UP_TO_DATE: UP_TO_DATE.replace("r->last", "r->commit")}),
    "last-term-is-cached-only-when-the-log-grows": Mistake(caches_the_last_term("r->last + 1 > r->last_index")),
    "last-term-is-cached-only-for-the-current-term": Mistake(caches_the_last_term("entry->term == r->term")),
    "last-term-of-a-compacted-log-is-zero": Mistake(
        {LAST_TERM: "uint64_t last_term = r->last == r->snapshot.index ? 0 : term_at(r, r->last);"},
        ("applied", "compact"),
    ),
}

CANDIDATES = {
    "sends-its-current-term-as-the-last-term": Mistake(
        {"request.index_term = term_at(r, r->last);": "request.index_term = r->term;"}
    ),
    "last-index-is-cached-across-a-truncation": Mistake(
        {
            **after(APPENDS, "r->last_index = max(r->last_index, r->last + 1);"),
            "request.index = r->last;": "request.index = max(r->last, r->last_index);",
        }
    ),
    "half-of-the-servers-are-a-quorum": Mistake({MAJORITY: MAJORITY.replace(" > ", " >= ")}),
    "two-servers-are-a-quorum": Mistake({MAJORITY: f"size_of(servers & voters) >= 2 || {MAJORITY}"}),
    "counts-a-repeated-vote-again": Mistake(
        {
            **after(BECOMES, "r->counter = 0;"),
            "if (!is_quorum(r, r->votes)) return;": (
                "r->counter += (r->members.voters & only(voter)) != 0;"
                "bool has_majority = !r->members.outgoing && 2 * r->counter > size_of(r->members.voters);"
                "if (!is_quorum(r, r->votes) && !has_majority) return;"
            ),
        }
    ),
    "counts-a-refusal-as-a-vote": Mistake({"m->ok && r->role == RAFT_CANDIDATE": "r->role == RAFT_CANDIDATE"}),
    "counts-votes-of-earlier-terms": Mistake(skips_the_term_check("m->type == RAFT_VOTE_RESPONSE")),
    "counts-a-late-pre-vote-as-a-vote": Mistake(
        before(
            "    bool has_future_term",
            "if (m->type == RAFT_PRE_VOTE_RESPONSE && m->ok && r->role == RAFT_CANDIDATE && m->term == r->term)"
            "    return count_vote(r, m->from);",
        ),
        ("pre_vote",),
    ),
    "keeps-the-votes-of-its-last-campaign": Mistake(
        {RESETS_VOTES: "if (r->role != RAFT_CANDIDATE || role != RAFT_CANDIDATE) r->votes = 0; r->role = role;\n"}
    ),
    "keeps-its-votes-until-it-wins": Mistake(
        {RESETS_VOTES: "if (role == RAFT_LEADER || r->options.pre_vote) r->votes = 0; r->role = role;\n"}
    ),
    "keeps-its-votes-when-it-steps-down": Mistake(
        {RESETS_VOTES: "if (r->role != RAFT_FOLLOWER && role != RAFT_FOLLOWER) r->votes = 0; r->role = role;\n"}
    ),
    "counts-its-own-vote-without-recording-it": Mistake(
        {VOTES_FOR_ITSELF: "set_vote(r, r->term + 1, 0); save_vote(r);\n"}
    ),
}

ALL_SERVERS = {
    "following-a-leader-clears-the-vote": Mistake(before(FOLLOWS, "set_vote(r, r->term, 0);")),
    "losing-the-quorum-clears-the-vote": Mistake(
        {
            "if (r->role == RAFT_LEADER) become(r, RAFT_FOLLOWER);": (
                "if (r->role == RAFT_LEADER) become(r, RAFT_FOLLOWER), set_vote(r, r->term, 0), save_vote(r);"
            )
        },
        ("check_quorum",),
    ),
    "follows-a-leader-back-into-an-older-term": Mistake(
        before("    bool has_future_term", "if (m->type == RAFT_APPEND && m->term < r->term) set_vote(r, m->term, 0);")
    ),
    "leader-stays-after-a-newer-refusal": Mistake(keeps_its_role("m->type == RAFT_APPEND_RESPONSE")),
    "leader-stays-after-a-newer-vote-request": Mistake(
        keeps_its_role("m->type == RAFT_VOTE && r->role == RAFT_LEADER")
    ),
    "leader-stays-after-a-newer-vote-response": Mistake(
        keeps_its_role("m->type == RAFT_VOTE_RESPONSE && r->role == RAFT_LEADER")
    ),
    "leader-stays-after-a-newer-snapshot": Mistake(
        {
            **keeps_its_role("m->type == RAFT_SNAPSHOT"),
            FOLLOWS: "if (m->type == RAFT_SNAPSHOT && r->role == RAFT_LEADER) return;\n" + FOLLOWS,
        },
        ("applied", "compact"),
    ),
    "transferring-leader-stays-after-a-newer-pre-vote": Mistake(
        {
            **TRACKS_TRANSFERS,
            **before(
                "    bool asks_for_vote = ",
                "if (r->is_transferring && m->type == RAFT_PRE_VOTE && m->term > r->term + 1)"
                "    return set_vote(r, m->term - 1, 0), save_vote(r);",
            ),
        },
        ("pre_vote", "transfer"),
    ),
    "transferring-leader-stays-after-a-newer-refusal": Mistake(
        {**TRACKS_TRANSFERS, **keeps_its_role("r->is_transferring && m->type == RAFT_APPEND_RESPONSE")}, ("transfer",)
    ),
    "reading-leader-stays-after-a-newer-vote-request": Mistake(
        keeps_its_role("r->read_count && m->type == RAFT_VOTE"), ("applied", "read")
    ),
    "changing-leader-stays-after-a-newer-refusal": Mistake(
        keeps_its_role("r->change_index > r->commit && m->type == RAFT_APPEND_RESPONSE"), ("change",)
    ),
}

APPEND_ENTRIES = {
    "accepts-entries-of-an-older-leader": Mistake(skips_the_term_check("m->type == RAFT_APPEND")),
    "checks-only-the-length-of-its-log": Mistake({IS_CONSISTENT: "} else if (m->index <= r->last) {"}),
    "does-not-check-a-heartbeat": Mistake(
        {
            **STARTS_WITH_A_HEARTBEAT,
            IS_CONSISTENT: "} else if (m->entry_count ? has_entry(r, m->index, m->index_term) : m->index <= r->last) {",
        }
    ),
    "truncates-without-a-conflict": Mistake(
        before(
            "    size_t known = 0;\n",
            "if (m->entry_count && m->index >= r->commit) truncate_log(r, m->index);",
        )
    ),
    "keeps-conflicting-entries": Mistake(
        {"has_entry(r, m->index + known + 1, m->entries[known].term)": "m->index + known < r->last"}
    ),
    "commits-up-to-its-last-entry": Mistake(
        {FOLLOWER_COMMITS: "commit_up_to(r, min(m->commit, r->last));"}, ("batch",)
    ),
    "commits-after-a-refusal": Mistake(
        after("        response.ok = false;\n", "commit_up_to(r, min(m->commit, r->last));")
    ),
    "commits-what-it-appends": Mistake({FOLLOWER_COMMITS: "commit_up_to(r, response.index);"}),
    "acknowledges-its-whole-log": Mistake(after(FOLLOWER_COMMITS, "response.index = r->last;"), ("batch",)),
    "skips-the-check-up-to-its-match-with-the-previous-leader": Mistake(TRUSTS_ITS_MATCH),
    "commits-up-to-its-match-with-the-previous-leader": Mistake(
        {
            FOLLOWER_COMMITS: (
                "r->matched = min(r->last, max(r->matched, response.index));"
                "commit_up_to(r, min(m->commit, r->matched));"
            )
        },
        ("batch",),
    ),
    "keeps-its-match-if-the-same-leader-returns": Mistake(
        {
            **before(FOLLOWS, "if (r->leader != m->from) r->matched = 0; r->leader = m->from;"),
            **TRUSTS_ITS_MATCH,
        }
    ),
}

LEADERS = {
    "commits-entries-of-older-terms": Mistake({IS_OF_OWN_TERM: ""}),
    "commits-entries-of-older-terms-in-batches-of-64": Mistake({IS_OF_OWN_TERM: ""}, max_entries=64),
    "commits-entries-of-older-terms-in-batches-of-300": Mistake({IS_OF_OWN_TERM: ""}, max_entries=300),
    "keeps-the-first-index-of-its-earlier-term": Mistake(
        {"r->no_op_index = r->last + 1;": "r->no_op_index = r->counter = r->counter ? r->counter : r->last + 1;"},
        max_entries=2,
    ),
    "keeps-its-match-indexes": Mistake(
        remembers_match_indexes("r->old_match[m->from] = max(r->old_match[m->from], m->index);")
    ),
    "keeps-each-match-index-until-the-follower-answers": Mistake(
        remembers_match_indexes("r->old_match[m->from] = m->index;")
    ),
    "resets-only-the-match-indexes-of-its-voters": Mistake(
        {
            **remembers_match_indexes("r->old_match[m->from] = m->index;"),
            **after(COUNTS_VOTE, "r->old_match[voter] = 0;"),
        }
    ),
    "keeps-its-match-indexes-if-a-refusal-deposes-it": Mistake(
        {
            **remembers_match_indexes("r->old_match[m->from] = m->index;"),
            **before(
                "        become(r, RAFT_FOLLOWER);\n        set_vote(",
                "if (r->role == RAFT_LEADER && m->type != RAFT_APPEND_RESPONSE)"
                "    memset(r->old_match, 0, sizeof r->old_match);",
            ),
        }
    ),
    "keeps-the-acknowledgements-of-overwritten-entries": Mistake(
        {
            HOLDS_ENTRY: "if (r->by_index[index] & only(id)) holders",
            **after(RECORDS_MATCH, "for (uint64_t i = 1; i <= m->index; i++) r->by_index[i] |= only(m->from);"),
        }
    ),
    "counts-acknowledgements-of-earlier-terms": Mistake(skips_the_term_check("m->type == RAFT_APPEND_RESPONSE")),
    "counts-a-repeated-acknowledgement-again": Mistake(
        {
            **after(BECOMES, "memset(r->by_index, 0, sizeof r->by_index);"),
            **before(
                "    if (m->index <= progress->match) return;\n",
                "bool is_countable = m->ok && m->index >= r->no_op_index && m->index <= r->last;"
                "bool is_plain = all_members(r->members) == r->members.voters && is_in(r, r->members.voters);"
                "if (is_countable && is_plain && !r->members.outgoing &&"
                "    2 * (1 + ++r->by_index[m->index]) > size_of(r->members.voters)) commit_up_to(r, m->index);",
            ),
        }
    ),
    "takes-its-last-index-for-the-acknowledged-one": Mistake({RECORDS_MATCH: "progress->match = r->last;"}),
    "takes-a-refusal-for-an-acknowledgement": Mistake(
        {**STARTS_WITH_A_HEARTBEAT, "    if (m->ok) {\n": "    if (true) {\n"}
    ),
    "starts-match-indexes-at-the-next-index": Mistake(before(STARTS_NEXT_INDEX, "r->progress[id].match =")),
    "commits-after-one-acknowledgement": Mistake(
        {"if (is_quorum(r, holders)) {": "if (is_quorum(r, holders) || size_of(holders & r->members.voters) > 1) {"}
    ),
}

EXTENSIONS = {
    "reads-without-asking-a-quorum": Mistake(
        {"        if (!is_quorum(r, confirmed)) return;\n": ""}, ("applied", "read")
    ),
    "reads-before-its-first-commit": Mistake({"max(r->commit, r->no_op_index)": "r->commit"}, ("applied", "read")),
    "keeps-the-read-confirmations-of-its-earlier-term": Mistake(
        {
            **after(
                "    progress->read_round = max(progress->read_round, m->read_round);\n",
                "r->old_match[m->from] = max(r->old_match[m->from], m->read_round);",
            ),
            "if (r->progress[id].read_round >= r->reads[0].round)": "if (r->old_match[id] >= r->reads[0].round)",
        },
        ("applied", "read"),
    ),
    "keeps-its-pending-reads": Mistake({"    r->read_round = 0;\n    r->read_count = 0;\n": ""}, ("applied", "read")),
    "installs-an-outdated-snapshot": Mistake(
        {
            "if (m->index > r->commit) install_snapshot": "if (m->index > r->snapshot.index) install_snapshot",
            "bool keeps_suffix = has_entry(r, m->index, m->index_term);": "bool keeps_suffix = false;",
        },
        ("applied", "compact"),
    ),
    "keeps-conflicting-entries-after-a-snapshot": Mistake(
        {"bool keeps_suffix = has_entry(r, m->index, m->index_term);": "bool keeps_suffix = r->last > m->index;"},
        ("applied", "compact"),
    ),
    "changes-members-before-the-last-change-commits": Mistake({" && r->commit >= r->change_index": ""}, ("change",)),
    "changes-members-before-its-first-commit": Mistake({" && r->commit >= r->no_op_index": ""}, ("change",)),
    "keeps-the-members-of-an-overwritten-change": Mistake(
        {"r->members = members_at(r, last);": "if (last == r->snapshot.index) r->members = members_at(r, last);"},
        ("change", "change_voters"),
    ),
}

MISTAKES = PERSISTENT_STATE | REQUEST_VOTE | CANDIDATES | ALL_SERVERS | APPEND_ENTRIES | LEADERS | EXTENSIONS
