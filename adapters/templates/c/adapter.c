// An adapter for `raftproof judge lockstep`. Change the places marked LIBRARY.
//
//     cc -o adapter adapter.c
//     raftproof judge lockstep --adapter ./adapter --check-adapter
//     raftproof judge lockstep --adapter ./adapter
//
// If the library fails, print the reason to stderr and abort: raftproof reports both.

#include <limits.h>
#include <string.h>

#include "raft.h"

typedef struct {
    Raft raft;
    Durable disk;
    Entries reported; // the log as raftproof knows it
} Server;

static Server servers[MAX_SERVERS + 1];
static int server_count;
static Message *messages; // by id; a delivered message stays, because it may be delivered again
static int message_count, reported_messages;
static int effects_left; // writes and messages until the crash
static bool lost_write;

static Entries copy(Entries entries) {
    Entries result = {0};
    for (int i = 0; i < entries.count; i++) append(&result, entries.at[i]);
    return result;
}

// LIBRARY: its storage. Copy the data: the disk must not share memory with the server.
void io_save(int id, Durable state) {
    lost_write = --effects_left < 0;
    if (lost_write) return;
    free(servers[id].disk.log.at);
    servers[id].disk = (Durable){state.term, state.vote, copy(state.log)};
}

// LIBRARY: its transport. Copy the entries: the sender may overwrite its log before the delivery.
void io_send(Message m) {
    if (--effects_left < 0) return;
    m.entries = copy(m.entries);
    messages = resize(messages, (message_count + 1) * sizeof m);
    messages[message_count++] = m;
}

// LIBRARY: create a server from its disk alone.
static void start(int id) {
    Durable disk = servers[id].disk;
    servers[id].raft = (Raft){.id = id, .size = server_count, .state = {disk.term, disk.vote, copy(disk.log)}};
}

// LIBRARY: free a server, without a shutdown that writes to the disk.
static void crash(int id) {
    free(servers[id].raft.state.log.at);
    servers[id].raft = (Raft){0};
}

static void print_entries(Entries entries, int first) {
    printf("\"entries\":[");
    for (int i = first; i < entries.count; i++)
        printf("%s{\"term\":%d,\"data\":\"%s\"}", i > first ? "," : "", entries.at[i].term, entries.at[i].data);
    printf("]");
}

// LIBRARY: translate its messages.
static void print_message(int id) {
    Message m = messages[id];
    const char *ok = m.ok ? "true" : "false";
    printf("{\"id\":%d,\"from\":\"%d\",\"to\":\"%d\",\"term\":%d,\"type\":", id, m.from, m.to, m.term);
    switch (m.type) {
    case REQUEST_VOTE:
        printf("\"RequestVote\",\"last_index\":%d,\"last_term\":%d", m.index, m.index_term);
        break;
    case REQUEST_VOTE_RESPONSE:
        printf("\"RequestVoteResponse\",\"granted\":%s", ok);
        break;
    case APPEND_ENTRIES:
        printf("\"AppendEntries\",\"prev_index\":%d,\"prev_term\":%d,\"commit\":%d,", m.index, m.index_term, m.commit);
        print_entries(m.entries, 0);
        break;
    case APPEND_ENTRIES_RESPONSE:
        printf("\"AppendEntriesResponse\",\"success\":%s,\"index\":%d", ok, m.index);
        break;
    }
    printf("}");
}

static bool equal(const char *a, const char *b) { return strcmp(a, b) == 0; }

static void print_log_change(Entries log, Entries *reported) {
    int keep = 0;
    while (keep < log.count && keep < reported->count && log.at[keep].term == reported->at[keep].term &&
           equal(log.at[keep].data, reported->at[keep].data))
        keep++;
    if (keep == log.count && keep == reported->count) return;
    printf(",\"log\":{\"keep\":%d,", keep);
    print_entries(log, keep);
    printf("}");
    free(reported->at);
    *reported = copy(log);
}

// LIBRARY: read the state and the log of the running server.
static void print_step(int id, const char *event, int received) {
    static const char *roles[] = {"follower", "candidate", "leader"};
    const Raft *r = &servers[id].raft;
    printf("{\"server\":\"%d\",\"event\":\"%s\",\"state\":{\"term\":%d,\"vote\":", id, event, r->state.term);
    printf(r->state.vote ? "\"%d\"" : "null", r->state.vote);
    printf(",\"role\":\"%s\",\"commit\":%d,\"last\":%d}", roles[r->role], r->commit, r->state.log.count);
    print_log_change(r->state.log, &servers[id].reported);
    if (equal(event, "receive")) {
        printf(",\"message\":");
        print_message(received);
    }
    printf(",\"sends\":[");
    while (reported_messages < message_count) {
        print_message(reported_messages++);
        if (reported_messages < message_count) printf(",");
    }
    printf("]}");
}

// Return the start of a value, after its quote; "" if the key is missing. Requests are flat and have no escapes.
static const char *field(const char *request, const char *key) {
    char pattern[32];
    int length = snprintf(pattern, sizeof pattern, "\"%s\":", key);
    const char *found = strstr(request, pattern);
    return found ? found + length + strspn(found + length, " \"") : "";
}

static void begin(const char *request) {
    if (*field(request, "spares")) {
        printf("{\"unsupported\":\"no membership changes\"}");
        return;
    }
    for (int id = 1; id <= server_count; id++) {
        crash(id);
        free(servers[id].disk.log.at);
        free(servers[id].reported.at);
    }
    memset(servers, 0, sizeof servers);
    while (message_count) free(messages[--message_count].entries.at);
    reported_messages = 0;

    const char *names = field(request, "servers");
    int length = strcspn(names, "]");
    server_count = 1;
    for (int i = 0; i < length; i++) server_count += names[i] == ',';
    printf("{\"peer\":\"tiny Raft in C\",\"can\":[\"crash_after\"],\"header\":");
    printf("{\"format\":\"raftproof/trace/1\",\"servers\":%.*s],\"network\":\"duplicating\"},\"steps\":[", length, names);
    for (int id = 1; id <= server_count; id++) {
        start(id);
        print_step(id, "start", 0);
        printf(id < server_count ? "," : "]}");
    }
}

static void respond(const char *request) {
    char kind[16] = "", value[MAX_DATA_BYTES] = "";
    sscanf(field(request, "do"), "%15[^\"]", kind);
    sscanf(field(request, "value"), "%23[^\"]", value);
    const char *event = kind, *crash_after = field(request, "crash_after");
    effects_left = *crash_after ? atoi(crash_after) : INT_MAX;
    lost_write = false;
    if (equal(kind, "begin")) {
        begin(request);
        return;
    }
    int received = atoi(field(request, "message"));
    int id = equal(kind, "deliver") ? messages[received].to : atoi(field(request, "server"));
    Raft *r = &servers[id].raft;
    int commit = r->commit;
    // LIBRARY: give it the input, and let it finish all its work.
    if (equal(kind, "timeout")) {
        raft_timeout(r);
    } else if (equal(kind, "heartbeat")) {
        raft_heartbeat(r);
    } else if (equal(kind, "propose")) {
        raft_propose(r, value);
    } else if (equal(kind, "deliver")) {
        raft_receive(r, messages[received]);
        event = "receive";
    } else if (equal(kind, "restart")) {
        start(id);
        event = "start";
    } else if (equal(kind, "crash")) {
        crash(id);
        printf("{\"steps\":[]}");
        return;
    } else {
        printf("{\"unsupported\":\"unknown request\"}");
        return;
    }
    if (lost_write && reported_messages == message_count) { // No other server has seen this step: only the disk counts.
        crash(id);
        start(id);
        r->commit = commit;
        event = "other";
    }
    printf("{\"steps\":[");
    print_step(id, event, received);
    printf("]}");
    if (*crash_after) crash(id);
}

int main(void) {
    char request[1024];
    while (fgets(request, sizeof request, stdin)) {
        respond(request);
        printf("\n");
        fflush(stdout);
    }
}
