// The protocol of an adapter: requests become calls of a KitLibrary, and their effects become steps.
#include "kit_internal.h"

enum { STEP_BYTES = 64 << 20, TABLE_BYTES = 1 << 30 };
enum { FAILING_WRITES = 3 }; // the seed chooses which of so many blocking writes fails

// The event of the step for each RequestKind.
static const char *const EVENTS[] = {
    "",      "start", "",        "receive", "timeout",  "heartbeat",    "propose", "propose",  "propose", "other",
    "other", "other", "compact", "read",    "transfer", "check_quorum", "sync",    "complete", "fail",
};

static const KitLibrary *library;

// These survive the worker.
static Request *begun;
static int64_t *option_values; // in the order of library->options
static Buffer *sent_packets, *packets_by_id; // the sent messages, and a pointer to each
static Buffer *journal; // the cluster's requests since "begin", from which a new worker rebuilds the cluster

static TestedServer cluster[KIT_MAX_SERVERS + 1];
static bool has_cluster;
static Buffer *promised; // the names from kit_promise, for put_names

// Messages

static size_t message_count(void) { return packets_by_id->size / sizeof(Packet *); }

static Packet *packet_of(uint64_t id) {
    if (id >= message_count()) kit_fail("kit: unknown message %zu", (size_t)id);
    return ((Packet **)packets_by_id->at)[id];
}

static uint64_t add_message(const Packet *packet) {
    Packet *stored = (Packet *)memcpy(kit_extend(sent_packets, packet->size), packet, packet->size);
    kit_put_bytes(packets_by_id, &stored, sizeof stored);
    return message_count() - 1;
}

static void put_message(uint64_t id) {
    Packet *packet = packet_of(id);
    KitMessage message = kit_unpack(packet);
    kit_put_message(&message, packet->members_before, id);
}

// Inputs

static void prepare(TestedServer *server, const Request *request) {
    kit_effects.left = request && request->crashes ? request->crash_after : UINT64_MAX;
    kit_effects.has_crashed = kit_effects.has_lost_write = false;
    kit_effects.packets->size = kit_effects.answers->size = kit_effects.scratch->size = 0;
    kit_effects.refused->size = kit_effects.acknowledged->size = 0;
    server->host.hears_leader = request && request->hears_leader;
}

static void crash(TestedServer *server) {
    if (!server->is_running) return;
    kit_effects.has_crashed = true; // a destructor must not write or send
    if (library->crash) library->crash(&server->host);
    server->is_running = false;
    server->host.server = NULL;
    server->host.applied.count = server->write_count = server->stored_count = server->failing_write = 0;
}

static void start(TestedServer *server) {
    if (server->is_running) kit_fail("kit: invalid restart: server %d is running", server->host.id);
    bool is_silent = server->has_shut_down;
    library->start(&server->host);
    server->is_running = true;
    server->applied.count = 0;
    if (is_silent) kit_effects.packets->size = 0;
}

static void reset_server(TestedServer *server, int id) {
    crash(server);
    free(server->host.disk.log.at);
    free(server->host.applied.at);
    free(server->log.at);
    free(server->applied.at);
    free(server->disk.log.at);
    free(server->writes);
    memset(server, 0, sizeof *server);
    server->host.id = id;
    server->host.first_voters = begun->servers;
    server->host.spares = begun->spares;
    server->host.seed = begun->seed;
    server->host.lagging_apply = begun->lagging_apply;
    server->host.ticks = begun->ticks;
    server->host.pre_vote = begun->pre_vote;
    server->host.batch = begun->batch;
}

static bool is_supported(RequestKind kind) {
    switch (kind) {
    case DO_CHANGE: return library->change;
    case DO_CHANGE_VOTERS: return library->change_voters;
    case DO_APPLY: return library->apply;
    case DO_UNREACHABLE: return library->unreachable_peer;
    case DO_TIMEOUT: return library->timeout;
    case DO_HEARTBEAT: return library->heartbeat;
    case DO_TICK: return library->tick;
    case DO_COMPACT: return library->compact;
    case DO_READ: return library->read;
    case DO_TRANSFER: return library->transfer;
    case DO_CHECK_QUORUM: return library->check_quorum;
    case DO_SYNC:
    case DO_COMPLETE: return library->store;
    case DO_FAIL: return kit_can_fail_writes(library);
    default: return kind != DO_UNKNOWN;
    }
}

// A spare has joined when an entry of its log names it. Until then a real one knows no cluster in which to campaign.
static bool has_joined(const TestedServer *server) {
    KitSet self = 1u << server->host.id;
    KitMembers members = {server->host.first_voters, 0, 0};
    for (size_t i = 0; i < server->log.count && !((members.voters | members.learners) & self); i++)
        members = kit_members_after(members, &server->log.at[i]);
    return (members.voters | members.learners) & self;
}

static bool ignores(const TestedServer *server, RequestKind kind) {
    if (kind == DO_RESTART) return false;
    if (!server->is_running) kit_fail("kit: invalid request: server %d has crashed", server->host.id);
    if (kind >= DO_SYNC) return false;
    return server->has_shut_down || ((kind == DO_TIMEOUT || kind == DO_HEARTBEAT) && !has_joined(server));
}

static void deliver(KitHost *host, const Packet *packet) {
    // The library gets a copy: it may change the message, which can be delivered again.
    KitMessage message = kit_unpack((Packet *)memcpy(kit_scratch(packet->size), packet, packet->size));
    library->receive(host, &message);
}

static void sync_write(TestedServer *server) {
    if (server->stored_count == server->write_count) kit_fail("kit: invalid request: no write is pending");
    library->store(&server->host, server->writes[server->stored_count++]);
}

static void complete_write(TestedServer *server) {
    if (!server->stored_count) sync_write(server);
    if (kit_effects.has_lost_write) return;
    void *oldest = server->writes[0];
    memmove(server->writes, server->writes + 1, --server->write_count * sizeof oldest);
    server->stored_count--;
    library->written(&server->host, oldest);
}

static void fail_writes(TestedServer *server) {
    if (!server->write_count) {
        server->failing_write = 1 + begun->seed % FAILING_WRITES;
        return;
    }
    if (!library->failed) kit_fail("a write has failed, and the server stops");
    size_t count = server->write_count, size = count * sizeof *server->writes;
    server->write_count = 0;
    library->failed(&server->host, (void **)memcpy(kit_scratch(size), server->writes, size), count);
}

static void give_input(TestedServer *server, const Request *request) {
    KitHost *host = &server->host;
    switch (request->kind) {
    case DO_RESTART: start(server); break;
    case DO_DELIVER: deliver(host, packet_of(request->message)); break;
    case DO_TIMEOUT: library->timeout(host); break;
    case DO_HEARTBEAT: library->heartbeat(host); break;
    case DO_PROPOSE: library->propose(host, request->value); break;
    case DO_CHANGE: library->change(host, request->member, request->to); break;
    case DO_CHANGE_VOTERS: library->change_voters(host, request->add, request->remove); break;
    case DO_APPLY: library->apply(host); break;
    case DO_UNREACHABLE: library->unreachable_peer(host, request->member); break;
    case DO_TICK: library->tick(host); break;
    case DO_COMPACT: library->compact(host); break;
    case DO_READ: library->read(host, request->read); break;
    case DO_TRANSFER: library->transfer(host, request->member); break;
    case DO_CHECK_QUORUM: library->check_quorum(host); break;
    case DO_SYNC: sync_write(server); break;
    case DO_COMPLETE: complete_write(server); break;
    case DO_FAIL: fail_writes(server); break;
    default: kit_fail("kit: invalid request: expected an input of a server");
    }
    // In a run without pending writes, each is part of the step that has begun it.
    while (server->write_count && !begun->pending_writes && !kit_effects.has_lost_write) complete_write(server);
}

// Steps

// The state and the whole log of a server.
typedef struct {
    KitState state;
    KitEntries log;
} Observation;

static KitEntry compacted_entry(const TestedServer *server, size_t index) {
    if (index <= server->host.applied.count) return server->host.applied.at[index - 1];
    if (index > server->log.count)
        kit_fail("server %d has a snapshot with entry %zu, but its state machine has not got that entry",
                 server->host.id, index);
    return server->log.at[index - 1];
}

static void observe(TestedServer *server, Observation *seen) {
    seen->state = library->state(&server->host);
    kit_resize(&seen->log, seen->state.last);
    for (size_t index = 1; index <= seen->log.count; index++) {
        bool is_compacted = index <= seen->state.snapshot_index;
        seen->log.at[index - 1] = is_compacted ? compacted_entry(server, index) : library->entry(&server->host, index);
    }
}

static size_t common_prefix(KitEntries a, KitEntries b) {
    size_t count = 0;
    while (count < a.count && count < b.count && memcmp(&a.at[count], &b.at[count], sizeof(KitEntry)) == 0) count++;
    return count;
}

static bool are_equal(KitEntries a, KitEntries b) { return a.count == b.count && common_prefix(a, b) == a.count; }

static KitMembers members_at(const TestedServer *server, KitEntries log, uint64_t index) {
    if (index < log.count) log.count = index;
    return kit_members(&server->host, log);
}

static void put_change(const TestedServer *server, const char *prefix, KitEntries before, KitEntries after) {
    size_t keep = common_prefix(before, after);
    if (keep == before.count && keep == after.count) return;
    kit_put(prefix);
    kit_put_number("{\"keep\":", keep);
    kit_put_entries(",\"entries\":", after, keep, members_at(server, after, 0));
    kit_put("}");
}

static void open_step(const TestedServer *server, const char *event, const Observation *seen) {
    kit_put_comma();
    kit_put_name("{\"server\":", server->host.id);
    kit_put_string(",\"event\":", event, strlen(event));
    kit_put(",");
    kit_put_state(&seen->state);
    put_change(server, ",\"log\":", server->log, seen->log);
}

static void put_answers(void) {
    const Answer *answers = (const Answer *)kit_effects.answers->at;
    kit_put(",\"answers\":[");
    for (size_t i = 0; i < kit_effects.answers->size / sizeof *answers; i++) {
        kit_put_comma();
        kit_put_number("{\"read\":\"r", answers[i].read);
        kit_put_number("\",\"applied\":", answers[i].applied);
        kit_put("}");
    }
    kit_put("]");
}

// Append a list of names that each end with a zero byte. An empty list is omitted, together with its prefix.
static void put_names(const char *prefix, const Buffer *names) {
    if (!names->size) return;
    kit_put(prefix);
    kit_put("[");
    for (const char *name = names->at; name < names->at + names->size; name += strlen(name) + 1) {
        kit_put_comma();
        kit_put_string("", name, strlen(name));
    }
    kit_put("]");
}

static void put_sends(const TestedServer *server, KitEntries log) {
    kit_put(",\"sends\":[");
    for (size_t offset = 0; offset < kit_effects.packets->size;) {
        Packet *packet = (Packet *)(kit_effects.packets->at + offset);
        if (packet->type == KIT_APPEND_ENTRIES && packet->entry_count)
            packet->members_before = members_at(server, log, packet->index);
        kit_put_comma();
        put_message(add_message(packet));
        offset += packet->size;
    }
    kit_put("]");
}

static bool has_new_disk(const TestedServer *server) {
    const KitDisk *before = &server->disk, *now = &server->host.disk;
    if (!begun->pending_writes) return false;
    return before->term != now->term || before->vote != now->vote || !are_equal(before->log, now->log);
}

static void put_writes(const TestedServer *server) {
    const KitDisk *disk = &server->host.disk;
    kit_put_number(",\"pending\":", server->write_count);
    if (!has_new_disk(server)) return;
    kit_put_number(",\"disk\":{\"term\":", disk->term);
    if (disk->vote) kit_put_name(",\"vote\":", disk->vote);
    else kit_put(",\"vote\":null");
    put_change(server, ",\"log\":", server->disk.log, disk->log);
    kit_put("}");
}

static bool has_effect(const TestedServer *server, const Observation *seen) {
    bool tells_client = kit_effects.answers->size || kit_effects.refused->size || kit_effects.acknowledged->size;
    return kit_effects.packets->size || tells_client || server->write_count || has_new_disk(server) ||
           memcmp(&server->state, &seen->state, sizeof(KitState)) != 0 || !are_equal(server->log, seen->log) ||
           !are_equal(server->applied, server->host.applied);
}

static void put_step(const TestedServer *server, const Request *request, const Observation *seen) {
    bool needs_effect = request->kind >= DO_TIMEOUT && request->kind <= DO_TICK;
    if (needs_effect && !has_effect(server, seen)) return;
    open_step(server, EVENTS[request->kind], seen);
    if (request->kind == DO_DELIVER) {
        kit_put(",\"message\":");
        put_message(request->message);
    }
    if (request->kind == DO_READ) {
        kit_put_number(",\"read\":\"r", request->read);
        kit_put("\"");
    }
    if (library->reports_applied) put_change(server, ",\"applied\":", server->applied, server->host.applied);
    if (kit_effects.answers->size) put_answers();
    put_names(",\"refused\":", kit_effects.refused);
    put_names(",\"acknowledged\":", kit_effects.acknowledged);
    if (begun->pending_writes) put_writes(server);
    bool is_revealed = kit_effects.packets->size || kit_effects.acknowledged->size;
    if (kit_effects.has_lost_write && !is_revealed) kit_put(",\"lost_write\":true");
    put_sends(server, seen->log);
    kit_put("}");
}

static void take_step(TestedServer *server, const Request *request) {
    static Observation seen;
    prepare(server, request);
    give_input(server, request);
    observe(server, &seen);
    put_step(server, request, &seen);
    server->state = seen.state;
    kit_copy(&server->log, seen.log);
    kit_copy(&server->applied, server->host.applied);
    server->disk.term = server->host.disk.term;
    server->disk.vote = server->host.disk.vote;
    if (begun->pending_writes) kit_copy(&server->disk.log, server->host.disk.log);
}

// Execute a request for one server, and append its steps to the open list in the response.
static void execute(TestedServer *server, const Request *request) {
    if (request->kind != DO_CRASH && !ignores(server, request->kind)) take_step(server, request);
    if (request->kind == DO_CRASH || request->crashes) crash(server);
}

// Requests

static void put_unsupported(void) { kit_put("{\"unsupported\":\"the adapter has no function for this request\"}"); }

static bool is_in_cluster(int id) { return (begun->servers | begun->spares) >> id & 1; }

static void start_cluster(void) {
    Request restart = kit_parse_request("{\"do\":\"restart\"}");
    srand((unsigned)begun->seed);
    sent_packets->size = packets_by_id->size = 0;
    kit_put("\"steps\":[");
    for (int id = 1; id <= KIT_MAX_SERVERS; id++) {
        reset_server(&cluster[id], id);
        if (is_in_cluster(id)) execute(&cluster[id], &restart);
    }
    kit_put("]");
    has_cluster = true;
}

int64_t kit_option(const char *name) {
    for (size_t i = 0; i < kit_option_count(library); i++)
        if (strcmp(library->options[i].name, name) == 0) return option_values[i];
    kit_fail("kit: unknown option %s: declare it in the options of the KitLibrary", name);
    return 0;
}

void kit_promise(const char *duty) { kit_put_bytes(promised, duty, strlen(duty) + 1); }

static void put_promises(void) {
    int first = 1;
    while (!is_in_cluster(first)) first++;
    promised->size = 0;
    if (library->promises) library->promises(&cluster[first].host);
    put_names(",\"promises\":", promised);
}

static void begin(const Request *request) {
    if (!request->servers) kit_fail("kit: invalid begin: expected servers");
    if (request->spares && !library->change && !library->change_voters) {
        kit_put("{\"unsupported\":\"no membership changes\"}");
        return;
    }
    if (request->pending_writes && !kit_can_fail_writes(library)) {
        kit_put("{\"unsupported\":\"no pending writes\"}");
        return;
    }
    *begun = *request;
    for (size_t i = 0; i < kit_option_count(library); i++)
        option_values[i] = kit_integer_field(request->options, library->options[i].name, library->options[i].values[0]);
    journal->size = 0;
    kit_put_declarations(library, request);
    kit_put(",");
    start_cluster();
    put_promises();
    kit_put("}");
}

static void step_cluster(const Request *request) {
    bool delivers = request->kind == DO_DELIVER;
    int id = delivers ? packet_of(request->message)->to : request->server;
    if (!is_in_cluster(id)) kit_fail("kit: unknown server %d", id);
    kit_put("{\"steps\":[");
    execute(&cluster[id], request);
    kit_put("]}");
}

// A request that has failed is not in the journal, so the cluster returns to its state before that request.
static void rebuild_cluster(void) {
    start_cluster();
    for (size_t offset = 0; offset < journal->size; offset += strlen(journal->at + offset) + 1) {
        Request request = kit_parse_request(journal->at + offset);
        kit_response->size = 0;
        step_cluster(&request);
    }
    kit_response->size = 0;
}

static void respond(const char *json) {
    Request request = kit_parse_request(json);
    if (request.kind == DO_BEGIN) {
        kit_replace_worker_if_large();
        begin(&request);
    } else if (!begun->servers) {
        kit_fail("kit: invalid request: expected begin first");
    } else if (!is_supported(request.kind)) {
        put_unsupported();
    } else {
        if (!has_cluster) rebuild_cluster();
        step_cluster(&request);
        kit_put_bytes(journal, json, strlen(json) + 1);
    }
}

int kit_main(const KitLibrary *calls) {
    const char *mistake = kit_library_mistake(calls);
    if (mistake) {
        fprintf(stderr, "kit: invalid KitLibrary: %s\n", mistake);
        return 2;
    }
    library = calls;
    begun = (Request *)kit_shared_memory(sizeof *begun);
    option_values = (int64_t *)kit_shared_memory(KIT_MAX_OPTIONS * sizeof *option_values);
    journal = kit_new_buffer(TABLE_BYTES);
    sent_packets = kit_new_buffer(TABLE_BYTES);
    packets_by_id = kit_new_buffer(TABLE_BYTES / 4);
    kit_effects.packets = kit_new_buffer(STEP_BYTES);
    kit_effects.answers = kit_new_buffer(STEP_BYTES);
    kit_effects.refused = kit_new_buffer(STEP_BYTES);
    kit_effects.acknowledged = kit_new_buffer(STEP_BYTES);
    kit_effects.scratch = kit_new_buffer(STEP_BYTES);
    promised = kit_new_buffer(STEP_BYTES);
    return kit_supervise(respond);
}
