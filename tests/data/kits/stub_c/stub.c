// A translation of ../stub_python/stub.py.
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "kit.h"

typedef struct {
    KitState state;
    KitEntry log[16];
} Stub;

static Stub *stub(KitHost *host) { return host->server; }
static const char *text_of(bool flag) { return flag ? "true" : "false"; }

static void start(KitHost *host) {
    host->server = calloc(1, sizeof(Stub));
    host->storage = (void *)((uintptr_t)host->storage + 1); // the number of starts
    stub(host)->state = (KitState){.term = host->disk.term, .vote = host->disk.vote, .last = host->disk.log.count};
    for (size_t i = 0; i < host->disk.log.count; i++) stub(host)->log[i] = host->disk.log.at[i];
}

static KitEntry *record(KitHost *host, const char *format, ...) {
    char data[KIT_MAX_DATA_BYTES];
    va_list arguments;
    va_start(arguments, format);
    KitEntry *entry = &stub(host)->log[stub(host)->state.last++];
    *entry = kit_entry(1, data, vsnprintf(data, sizeof data, format, arguments));
    va_end(arguments);
    kit_write(host, entry);
    return entry;
}

static void promises(KitHost *host) {
    if (host->pre_vote) kit_promise("append-or-refuse-writes");
    if (kit_option("offset") == 0) kit_promise("forward-writes");
}

static void begin_read(KitHost *host, uint64_t read) {
    if (read == 13) kit_refuse_read(host, read);
    else kit_answer(host, read);
}

static void timeout(KitHost *host) {
    kit_refuse(host, "transfer");
    kit_refuse(host, "change");
    stub(host)->state.vote = host->id;
    if (kit_write_fails(host)) kit_fail("the stub cannot save its vote");
    kit_save_vote(host, ++stub(host)->state.term, host->id);
    record(host, "timeout");
}

static void heartbeat(KitHost *host) {
    kit_send(host, &(KitMessage){.type = KIT_HEARTBEAT, .to = 2, .term = 1, .commit = stub(host)->state.commit});
}

static void propose(KitHost *host, const char *value) {
    if (!strcmp(value, "panic")) kit_fail("the stub stops");
    else if (!strcmp(value, "setup"))
        record(host, "%" PRIu64 " %s %zu %" PRId64 " %" PRId64, host->seed, text_of(host->pre_vote), host->batch,
               kit_option("limit"), kit_option("offset"));
    else if (!strcmp(value, "starts")) record(host, "%" PRIuPTR, (uintptr_t)host->storage);
    else if (!strcmp(value, "refuse")) kit_refuse(host, value);
    else if (!strcmp(value, "send and refuse")) {
        heartbeat(host);
        kit_refuse(host, value);
    } else record(host, "%s", value);
}

static void receive(KitHost *host, const KitMessage *message) {
    record(host, "receive %" PRIu64 " %s", message->commit, text_of(host->hears_leader));
}

static void change(KitHost *host, int member, KitChange to) {
    const char *names[] = {[KIT_VOTER] = "voter", [KIT_LEARNER] = "learner", [KIT_REMOVED] = "removed"};
    record(host, "%s", names[to])->members = (KitMembers){.voters = 1 << 1, .learners = 1 << member};
}

static void change_voters(KitHost *host, KitSet add, KitSet remove) {
    record(host, "joint")->members = (KitMembers){.voters = add, .outgoing = remove};
}

static void apply(KitHost *host) {
    if (host->applied.count < stub(host)->state.commit) kit_apply(host, stub(host)->log[host->applied.count]);
}

static void written(KitHost *host, void *write) {
    stub(host)->state.commit = (KitEntry *)write - stub(host)->log + 1;
    while (!host->lagging_apply && host->applied.count < stub(host)->state.commit) apply(host);
    heartbeat(host);
}

static void failed(KitHost *host, void **writes, size_t count) {
    if (count == 1) kit_fail("the stub stops");
    stub(host)->state.last = (KitEntry *)writes[0] - stub(host)->log;
}

static void store(KitHost *host, void *write) { kit_save_entries(host, host->disk.log.count + 1, write, 1); }
static void crash(KitHost *host) { kit_save_vote(host, 9, 0); kit_refuse(host, "change"); }
static void compact(KitHost *host) { record(host, "compact"); }
static void transfer(KitHost *host, int member) { record(host, "transfer %d", member); }
static void unreachable_peer(KitHost *host, int peer) { record(host, "unreachable %d", peer); }
static void check_quorum(KitHost *host) { record(host, "check_quorum"); }
static void tick(KitHost *host) { if (host->ticks) record(host, "tick"); }
static KitState state(KitHost *host) { return stub(host)->state; }
static KitEntry entry(KitHost *host, uint64_t index) { return stub(host)->log[index - 1]; }

int main(void) {
    static const KitLibrary library = {
        .name = "stub", .network = "fifo", .uses_members_when_appended = true, .can_crash_after = true,
        .can_pre_vote = true, .can_batch = true, .can_hear_leader = true, .can_have_learners = true,
        .reports_applied = true, .start = start, .timeout = timeout, .heartbeat = heartbeat, .propose = propose,
        .receive = receive, .state = state, .entry = entry, .compact = compact, .read = begin_read,
        .transfer = transfer, .check_quorum = check_quorum, .change = change, .change_voters = change_voters,
        .store = store, .written = written, .failed = failed, .apply = apply, .tick = tick, .crash = crash,
        .clock = {1, 5, 9, 0.25}, .has_lease_free_reads = true,
        .options = {{"limit", 2, {1LL << 40, 1}}, {"offset", 3, {7, 0, -1}}},
        .promises = promises, .unreachable_peer = unreachable_peer, .can_fail_blocking_writes = true,
    };
    return kit_main(&library);
}
