// A tiny Raft (Figure 2 of the paper). Replace it with your library.
#pragma once

#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>

enum { MAX_SERVERS = 9, MAX_DATA_BYTES = 24 };

typedef enum { FOLLOWER, CANDIDATE, LEADER } Role;
typedef enum { REQUEST_VOTE, REQUEST_VOTE_RESPONSE, APPEND_ENTRIES, APPEND_ENTRIES_RESPONSE } MessageType;

typedef struct {
    int term;
    char data[MAX_DATA_BYTES];
} Entry;

typedef struct {
    Entry *at;
    int count;
} Entries;

// The state that survives a crash. Servers count from 1; vote is 0 without a vote.
typedef struct {
    int term, vote;
    Entries log;
} Durable;

typedef struct {
    MessageType type;
    int from, to, term;
    int index, index_term; // the last entry of a candidate, the one before the entries, or one known to match
    Entries entries;
    int commit;
    bool ok;
} Message;

typedef struct {
    int id, size;
    Durable state;
    Role role;
    int commit, next[MAX_SERVERS + 1], match[MAX_SERVERS + 1];
    bool votes[MAX_SERVERS + 1];
} Raft;

// The application provides the disk and the network. io_save returns after the fsync.
// Entries in the arguments are valid only during the call.
void io_save(int id, Durable state);
void io_send(Message m);

static void *resize(void *memory, size_t bytes) {
    memory = realloc(memory, bytes);
    if (!memory) abort();
    return memory;
}

static void append(Entries *entries, Entry entry) {
    entries->at = resize(entries->at, (entries->count + 1) * sizeof entry);
    entries->at[entries->count++] = entry;
}

static int term_at(const Raft *r, int index) { return index ? r->state.log.at[index - 1].term : 0; }

static void send_to(const Raft *r, int to, Message m) {
    m.from = r->id;
    m.to = to;
    m.term = r->state.term;
    io_send(m);
}

static void send_entries(const Raft *r, int to) {
    int prev = r->next[to] - 1;
    Message m = {.type = APPEND_ENTRIES, .index = prev, .index_term = term_at(r, prev), .commit = r->commit};
    if (prev < r->state.log.count) m.entries = (Entries){r->state.log.at + prev, r->state.log.count - prev};
    send_to(r, to, m);
}

static void raft_heartbeat(const Raft *r) {
    for (int to = 1; to <= r->size; to++)
        if (r->role == LEADER && to != r->id) send_entries(r, to);
}

static void count_vote(Raft *r, int voter) {
    r->votes[voter] = true;
    int votes = 0;
    for (int id = 1; id <= r->size; id++) votes += r->votes[id];
    if (votes <= r->size / 2) return;
    r->role = LEADER;
    for (int id = 1; id <= r->size; id++) {
        r->next[id] = r->state.log.count + 1;
        r->match[id] = 0;
    }
    raft_heartbeat(r);
}

static void count_match(Raft *r, int server, int index) {
    if (index > r->match[server]) r->match[server] = index;
    r->next[server] = r->match[server] + 1;
    int copies = 0;
    for (int id = 1; id <= r->size; id++) copies += r->match[id] >= index;
    if (index > r->commit && copies > r->size / 2 && term_at(r, index) == r->state.term) r->commit = index;
}

static void raft_timeout(Raft *r) {
    if (r->role == LEADER) return;
    r->role = CANDIDATE;
    r->state.term++;
    r->state.vote = r->id;
    io_save(r->id, r->state);
    int last = r->state.log.count;
    for (int to = 1; to <= r->size; to++) {
        r->votes[to] = false;
        if (to != r->id) send_to(r, to, (Message){.type = REQUEST_VOTE, .index = last, .index_term = term_at(r, last)});
    }
    count_vote(r, r->id);
}

static void raft_propose(Raft *r, const char *data) {
    if (r->role != LEADER) return;
    Entry entry = {.term = r->state.term};
    snprintf(entry.data, sizeof entry.data, "%s", data);
    append(&r->state.log, entry);
    io_save(r->id, r->state);
    count_match(r, r->id, r->state.log.count);
    raft_heartbeat(r);
}

static void handle_request_vote(Raft *r, Message m) {
    int last = r->state.log.count, last_term = term_at(r, last);
    bool up_to_date = m.index_term > last_term || (m.index_term == last_term && m.index >= last);
    bool granted = m.term == r->state.term && up_to_date && (!r->state.vote || r->state.vote == m.from);
    if (granted) {
        r->state.vote = m.from;
        io_save(r->id, r->state);
    }
    send_to(r, m.from, (Message){.type = REQUEST_VOTE_RESPONSE, .ok = granted});
}

static void handle_append_entries(Raft *r, Message m) {
    Entries *log = &r->state.log;
    if (m.term == r->state.term) r->role = FOLLOWER;
    if (m.term < r->state.term || m.index > log->count || term_at(r, m.index) != m.index_term) {
        send_to(r, m.from, (Message){.type = APPEND_ENTRIES_RESPONSE, .index = r->commit});
        return;
    }
    int index = m.index;
    for (int i = 0; i < m.entries.count; i++) {
        index++;
        if (index > log->count || term_at(r, index) != m.entries.at[i].term) {
            log->count = index - 1;
            append(log, m.entries.at[i]);
        }
    }
    io_save(r->id, r->state);
    int commit = m.commit < index ? m.commit : index;
    if (commit > r->commit) r->commit = commit;
    send_to(r, m.from, (Message){.type = APPEND_ENTRIES_RESPONSE, .ok = true, .index = index});
}

static void raft_receive(Raft *r, Message m) {
    if (m.term > r->state.term) {
        r->role = FOLLOWER;
        r->state.term = m.term;
        r->state.vote = 0;
        io_save(r->id, r->state);
    }
    if (m.type == REQUEST_VOTE) handle_request_vote(r, m);
    if (m.type == APPEND_ENTRIES) handle_append_entries(r, m);
    if (m.term < r->state.term) return;
    if (m.type == REQUEST_VOTE_RESPONSE && r->role == CANDIDATE && m.ok) count_vote(r, m.from);
    if (m.type == APPEND_ENTRIES_RESPONSE && r->role == LEADER) {
        if (m.ok) {
            count_match(r, m.from, m.index);
        } else if (m.index + 1 < r->next[m.from]) {
            r->next[m.from] = m.index + 1;
            send_entries(r, m.from);
        }
    }
}
