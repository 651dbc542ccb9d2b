// No Raft: each proposal appends an entry in term 1, and its write commits it.
#include <stdlib.h>
#include <string.h>

#include "kit.h"

typedef struct {
    KitState state;
    KitEntry log[8];
} Probe;

static Probe *probe(KitHost *host) { return (Probe *)host->server; }

static void start(KitHost *host) {
    host->server = calloc(1, sizeof(Probe));
    probe(host)->state.term = host->disk.term;
    probe(host)->state.last = host->disk.log.count;
    for (size_t i = 0; i < host->disk.log.count; i++) probe(host)->log[i] = host->disk.log.at[i];
}

static void propose(KitHost *host, const char *value) {
    Probe *server = probe(host);
    server->state.term = 1;
    server->log[server->state.last] = kit_entry(1, value, strlen(value));
    kit_write(host, &server->log[server->state.last++]);
}

static void store(KitHost *host, void *write) {
    kit_save_vote(host, 1, 0);
    kit_save_entries(host, host->disk.log.count + 1, (KitEntry *)write, 1);
}

static void written(KitHost *host, void *write) { probe(host)->state.commit = (KitEntry *)write - probe(host)->log + 1; }
static void idle(KitHost *host) { (void)host; }
static void receive(KitHost *host, const KitMessage *message) { (void)host, (void)message; }
static KitState state(KitHost *host) { return probe(host)->state; }
static KitEntry entry(KitHost *host, uint64_t index) { return probe(host)->log[index - 1]; }

int main(void) {
    KitLibrary library = {
        .name = "probe", .start = start, .timeout = idle, .heartbeat = idle, .propose = propose, .receive = receive,
        .state = state, .entry = entry, .store = store, .written = written,
    };
    return kit_main(&library);
}
