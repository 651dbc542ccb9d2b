// Not a Raft: a leader that obeys the value of each proposal, to test the kit. It is valid as C and as C++.
#include <assert.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "kit.h"

#ifdef __cplusplus
#include <stdexcept>
#endif

static volatile int zero;
static char *volatile pointer;

static int recurse(int depth) {
    volatile int frame[64] = {depth};
    return zero ? 0 : recurse(depth + 1) + frame[0];
}

static void send_log(KitHost *host, KitMessageType type, size_t previous) {
    KitMessage message;
    memset(&message, 0, sizeof message);
    message.type = type;
    message.to = 2;
    message.what = "Join";
    message.index = previous;
    message.entries.at = host->disk.log.at + previous;
    message.entries.count = host->disk.log.count - previous;
    kit_send(host, &message);
}

static void append(KitHost *host, KitEntry entry) {
    kit_save_entries(host, host->disk.log.count + 1, &entry, 1);
    kit_apply(host, entry);
    send_log(host, KIT_APPEND_ENTRIES, host->disk.log.count - 1);
}

static void propose(KitHost *host, const char *value) {
    assert(strcmp(value, "assert") != 0);
    if (!strcmp(value, "segfault")) *pointer = 1;
    if (!strcmp(value, "divide")) raise(SIGFPE); // not every processor traps a division by zero
    if (!strcmp(value, "recurse")) recurse(0);
    if (!strcmp(value, "exit")) exit(3);
    if (!strcmp(value, "join")) send_log(host, KIT_OTHER, 0);
    if (!strcmp(value, "fail")) kit_fail("cannot \"go\" on, %d", 7);
    if (!strcmp(value, "print")) printf("to stdout\n"), fprintf(stderr, "to stderr\n");
    if (!strcmp(value, "shut down")) kit_shut_down(host);
    if (!strcmp(value, "leak")) {
        pointer = (char *)memset(malloc(1 << 20), 1, 1 << 20);
        pointer = NULL;
    }
#ifdef __cplusplus
    if (!strcmp(value, "throw")) throw std::runtime_error("thrown");
#endif
    append(host, kit_entry(1, value, strlen(value)));
}

static void change(KitHost *host, int member, KitChange to) {
    KitEntry entry = kit_entry(1, NULL, 0);
    entry.change = to;
    entry.member = member;
    append(host, entry);
}

static void receive(KitHost *host, const KitMessage *message) {
    if (message->type == KIT_INSTALL_SNAPSHOT) {
        kit_save_snapshot(host, message->entries, false);
        kit_restore(host, message->entries);
    } else {
        kit_save_entries(host, message->index + 1, message->entries.at, message->entries.count);
    }
}

static void compact(KitHost *host) {
    kit_save_snapshot(host, host->applied, true);
    send_log(host, KIT_INSTALL_SNAPSHOT, 0);
}

static KitState state(KitHost *host) {
    KitState result;
    memset(&result, 0, sizeof result);
    result.term = host->disk.term;
    result.last = host->disk.log.count;
    result.snapshot_index = host->disk.snapshot.count;
    return result;
}

static KitEntry entry(KitHost *host, uint64_t index) {
    assert(index > host->disk.snapshot.count);
    return host->disk.log.at[index - 1];
}

static void start(KitHost *host) { kit_restore(host, host->disk.snapshot); }
static void timeout(KitHost *host) { kit_save_vote(host, host->disk.term + 1, host->id); }

int main(void) {
    static KitLibrary library;
    library.name = "stub";
    library.reports_applied = true;
    library.start = start;
    library.timeout = library.heartbeat = timeout;
    library.propose = propose;
    library.receive = receive;
    library.state = state;
    library.entry = entry;
    library.compact = compact;
    library.change = change;
    return kit_main(&library);
}
