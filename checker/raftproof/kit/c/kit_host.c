// The calls from a library: its network, its disk and its state machine.
#include "kit_internal.h"

enum { ALIGNMENT_BYTES = 16 };

Effects kit_effects;

static size_t aligned(size_t size) { return (size + ALIGNMENT_BYTES - 1) / ALIGNMENT_BYTES * ALIGNMENT_BYTES; }

void *kit_scratch(size_t size) { return memset(kit_extend(kit_effects.scratch, aligned(size)), 0, size); }

// Entries

KitEntry kit_entry(uint64_t term, const void *data, size_t size) {
    if (size > KIT_MAX_DATA_BYTES) kit_fail("kit: an entry has %zu bytes: raise KIT_MAX_DATA_BYTES", size);
    KitEntry entry;
    memset(&entry, 0, sizeof entry);
    entry.term = term;
    entry.size = (uint32_t)size;
    if (size) memcpy(entry.data, data, size);
    return entry;
}

void kit_resize(KitEntries *entries, size_t count) {
    if (count > entries->count) {
        entries->at = (KitEntry *)realloc(entries->at, count * sizeof(KitEntry));
        if (!entries->at) kit_fail("kit: out of memory for %zu entries", count);
    }
    entries->count = count;
}

// Overwrite entries from a position on, and add entries as needed.
static void overwrite(KitEntries *to, size_t position, const KitEntry *entries, size_t count) {
    if (position + count > to->count) kit_resize(to, position + count);
    if (count) memmove(to->at + position, entries, count * sizeof(KitEntry));
}

void kit_copy(KitEntries *to, KitEntries from) {
    overwrite(to, 0, from.at, from.count);
    to->count = from.count;
}

KitMembers kit_members_after(KitMembers members, const KitEntry *entry) {
    if (entry->members.voters) return entry->members;
    if (!entry->change) return members;
    KitSet member = 1u << entry->member;
    members.voters = entry->change == KIT_VOTER ? members.voters | member : members.voters & ~member;
    members.learners = entry->change == KIT_LEARNER ? members.learners | member : members.learners & ~member;
    return members;
}

KitMembers kit_members(const KitHost *host, KitEntries entries) {
    KitMembers members = {host->first_voters, 0, 0};
    for (size_t i = 0; i < entries.count; i++) members = kit_members_after(members, &entries.at[i]);
    return members;
}

// Count a write or a message; return whether it comes before the crash point.
static bool takes_effect(void) {
    if (kit_effects.left) kit_effects.left--;
    else kit_effects.has_crashed = true;
    return !kit_effects.has_crashed;
}

// The network

void kit_send(KitHost *host, const KitMessage *message) {
    if (!takes_effect()) return;
    if (message->to < 1 || message->to > KIT_MAX_SERVERS || !((host->first_voters | host->spares) >> message->to & 1))
        kit_fail("server %d sends a message to the unknown server %d", host->id, message->to);
    size_t entry_bytes = message->entries.count * sizeof(KitEntry);
    size_t size = aligned(sizeof(Packet) + entry_bytes + message->size);
    Packet *packet = (Packet *)memset(kit_extend(kit_effects.packets, size), 0, size);
    packet->size = size;
    packet->type = message->type;
    packet->from = host->id;
    packet->to = message->to;
    packet->ok = message->ok;
    if (message->type == KIT_OTHER && message->what) {
        if (strlen(message->what) >= sizeof packet->what)
            kit_fail("the name of a message is too long: expected at most 63 bytes in \"%s\"", message->what);
        strcpy(packet->what, message->what);
    }
    packet->term = message->term;
    packet->index = message->index;
    packet->index_term = message->index_term;
    packet->commit = message->commit;
    packet->members = message->members;
    if (message->type == KIT_INSTALL_SNAPSHOT && !message->members.voters)
        packet->members = kit_members(host, message->entries);
    packet->entry_count = message->entries.count;
    packet->byte_count = message->size;
    if (entry_bytes) memcpy(packet + 1, message->entries.at, entry_bytes);
    if (message->size) memcpy((char *)(packet + 1) + entry_bytes, message->bytes, message->size);
}

KitMessage kit_unpack(Packet *packet) {
    KitMessage message;
    message.type = (KitMessageType)packet->type;
    message.from = packet->from;
    message.to = packet->to;
    message.ok = packet->ok;
    message.term = packet->term;
    message.index = packet->index;
    message.index_term = packet->index_term;
    message.commit = packet->commit;
    message.members = packet->members;
    message.entries.at = (KitEntry *)(packet + 1);
    message.entries.count = packet->entry_count;
    message.bytes = message.entries.at + packet->entry_count;
    message.size = packet->byte_count;
    message.what = packet->what;
    return message;
}

// The disk

bool kit_may_write(KitHost *host) {
    (void)host;
    if (takes_effect()) return true;
    kit_effects.has_lost_write = true;
    return false;
}

bool kit_write_fails(KitHost *host) {
    TestedServer *server = (TestedServer *)host;
    return server->failing_write && !--server->failing_write;
}

void kit_save_vote(KitHost *host, uint64_t term, int vote) {
    if (!kit_may_write(host)) return;
    host->disk.term = term;
    host->disk.vote = vote;
}

void kit_save_entries(KitHost *host, uint64_t first, const KitEntry *entries, size_t count) {
    if (!kit_may_write(host)) return;
    KitDisk *disk = &host->disk;
    if (first <= disk->snapshot.count || first > disk->log.count + 1)
        kit_fail("server %d writes its log at index %zu, but its disk has a snapshot up to %zu and entries up to %zu",
                 host->id, (size_t)first, disk->snapshot.count, disk->log.count);
    disk->log.count = first - 1;
    overwrite(&disk->log, first - 1, entries, count);
    disk->snapshot.at = disk->log.at;
}

void kit_save_snapshot(KitHost *host, KitEntries snapshot, bool keeps_suffix) {
    if (!kit_may_write(host)) return;
    KitDisk *disk = &host->disk;
    overwrite(&disk->log, 0, snapshot.at, snapshot.count);
    if (!keeps_suffix) disk->log.count = snapshot.count;
    disk->snapshot.at = disk->log.at;
    disk->snapshot.count = snapshot.count;
}

void kit_write(KitHost *host, void *write) {
    TestedServer *server = (TestedServer *)host;
    server->writes = (void **)realloc(server->writes, (server->write_count + 1) * sizeof write);
    if (!server->writes) kit_fail("kit: out of memory for %zu writes", server->write_count + 1);
    server->writes[server->write_count++] = write;
}

// The state machine

void kit_apply(KitHost *host, KitEntry entry) { overwrite(&host->applied, host->applied.count, &entry, 1); }

void kit_restore(KitHost *host, KitEntries snapshot) { kit_copy(&host->applied, snapshot); }

void kit_answer(KitHost *host, uint64_t read) {
    kit_relay_answer(host, read, host->applied.count);
}

void kit_relay_answer(KitHost *host, uint64_t read, size_t applied) {
    (void)host;
    Answer answer = {read, applied};
    if (!kit_effects.has_crashed) kit_put_bytes(kit_effects.answers, &answer, sizeof answer);
}

void kit_acknowledge(KitHost *host, const void *value, size_t size) {
    (void)host;
    if (kit_effects.has_crashed) return;
    kit_put_bytes(kit_effects.acknowledged, value, size);
    kit_put_bytes(kit_effects.acknowledged, "", 1);
}

void kit_refuse(KitHost *host, const char *request) {
    (void)host;
    if (!kit_effects.has_crashed) kit_put_bytes(kit_effects.refused, request, strlen(request) + 1);
}

void kit_refuse_read(KitHost *host, uint64_t read) {
    char name[sizeof "r18446744073709551615"];
    snprintf(name, sizeof name, "r%llu", (unsigned long long)read);
    kit_refuse(host, name);
}

void kit_shut_down(KitHost *host) {
    if (!kit_effects.has_crashed) ((TestedServer *)host)->has_shut_down = true;
}
