// The declarations that the files of the kit share. An adapter includes only kit.h.
//
// These files are compiled with the flags of the user's library, which may be old. So they are valid from C11 and C++11
// on: they cast void pointers and have no compound literals.
#ifndef RAFTPROOF_KIT_INTERNAL_H
#define RAFTPROOF_KIT_INTERNAL_H

#ifndef _DEFAULT_SOURCE
#define _DEFAULT_SOURCE // fork and mmap, also with -std=c11
#endif

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "kit.h"

// kit_process.c: the worker process, and memory that survives it

// Bytes at a fixed address. Only the pages in use take memory.
typedef struct {
    char *at;
    size_t size, capacity;
} Buffer;

// Both return memory that all later workers share. Call them before kit_supervise.
void *kit_shared_memory(size_t size);
Buffer *kit_new_buffer(size_t capacity);

char *kit_extend(Buffer *buffer, size_t size);
void kit_put_bytes(Buffer *buffer, const void *bytes, size_t size);

// Call `respond` for each line of stdin, in a worker process, and send the text that it puts into kit_response.
int kit_supervise(void (*respond)(const char *request));
extern Buffer *kit_response;

// Let a new worker take the present request if this one has leaked much memory.
void kit_replace_worker_if_large(void);

// kit_json.c: requests in, responses out

typedef enum {
    DO_BEGIN,
    DO_RESTART,
    DO_CRASH,
    DO_DELIVER,
    DO_TIMEOUT,
    DO_HEARTBEAT,
    DO_PROPOSE,
    DO_CHANGE,
    DO_CHANGE_VOTERS,
    DO_APPLY,
    DO_UNREACHABLE,
    DO_TICK,
    DO_COMPACT,
    DO_READ,
    DO_TRANSFER,
    DO_CHECK_QUORUM,
    DO_SYNC,
    DO_COMPLETE,
    DO_FAIL,
    DO_UNKNOWN,
} RequestKind;

typedef struct {
    RequestKind kind;
    int server, member;
    KitChange to;
    KitSet servers, spares, add, remove;
    uint64_t message, read, seed, batch, crash_after;
    bool crashes, hears_leader, pre_vote, pending_writes, lagging_apply, ticks;
    char value[KIT_MAX_DATA_BYTES];
    const char *server_list, *options; // JSON values in the text of the request
} Request;

Request kit_parse_request(const char *object);
int64_t kit_integer_field(const char *object, const char *name, int64_t fallback); // `object` may be NULL

// The kit_put functions append to kit_response. `prefix` is JSON text, usually a comma and a key.
void kit_put(const char *json);
void kit_put_comma(void); // unless a list or an object has just begun
void kit_put_number(const char *prefix, uint64_t number);
void kit_put_integer(int64_t integer);
void kit_put_name(const char *prefix, int server);
void kit_put_string(const char *prefix, const char *text, size_t size);
void kit_put_state(const KitState *state);
void kit_put_entries(const char *prefix, KitEntries entries, size_t first, KitMembers members_before);
void kit_put_message(const KitMessage *message, KitMembers members_before, uint64_t id);

// kit_library.c: what the adapter declares

const char *kit_library_mistake(const KitLibrary *library); // NULL for a valid library
size_t kit_option_count(const KitLibrary *library);
bool kit_can_fail_writes(const KitLibrary *library); // pending or blocking ones
void kit_put_declarations(const KitLibrary *library, const Request *begin); // the response to "begin", up to its steps

// kit_host.c: the calls from the library

// A message in one piece of memory, without pointers or padding. Its entries and its bytes follow.
typedef struct {
    uint64_t term, index, index_term, commit, entry_count, byte_count;
    int type, from, to, ok;
    char what[64];
    KitMembers members;
    KitMembers members_before; // the configuration to which the first single change in its entries applies
    uint64_t size;             // with all that follows
} Packet;

typedef struct {
    uint64_t read, applied;
} Answer;

// The effects of the present input.
typedef struct {
    uint64_t left; // writes and messages until the crash point
    bool has_crashed, has_lost_write;
    Buffer *packets, *answers, *scratch;
    Buffer *refused; // the names of the refused requests, each with its terminating zero
    Buffer *acknowledged; // likewise, the values of the acknowledged writes
} Effects;

extern Effects kit_effects;

typedef struct {
    KitHost host; // first, so that a pointer to it is a pointer to the whole
    bool is_running, has_shut_down;
    KitState state; // these four as of the last step
    KitEntries log, applied;
    KitDisk disk;
    void **writes;                  // pending, the oldest first
    size_t write_count, stored_count; // the first `stored_count` are on the disk
    unsigned failing_write;           // which of the next blocking writes fails, counted from 1; 0 if none does
} TestedServer;

KitMessage kit_unpack(Packet *packet);
KitMembers kit_members_after(KitMembers members, const KitEntry *entry);
void kit_resize(KitEntries *entries, size_t count);
void kit_copy(KitEntries *to, KitEntries from);

#endif
