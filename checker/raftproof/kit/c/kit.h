// The kit for adapters in C and C++: it holds the whole protocol of `raftproof judge adapter`. See README.md.
//
// Fill a KitLibrary with the calls into your library, and call kit_main. Let the library's callbacks call the kit_
// functions. Servers count from 1, and so do log indexes.
#ifndef RAFTPROOF_KIT_H
#define RAFTPROOF_KIT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

#define KIT_VERSION "0.4.0"

enum { KIT_MAX_OPTIONS = 32, KIT_MAX_OPTION_VALUES = 16 };
enum { KIT_MAX_SERVERS = 15, KIT_MAX_DATA_BYTES = 92 };

// A set of servers: server N is the bit 1 << N.
typedef uint32_t KitSet;

// A configuration. `outgoing` has the old voters during joint consensus.
typedef struct {
    KitSet voters, outgoing, learners;
} KitMembers;

// KIT_VOTER adds or promotes a server, and KIT_LEARNER adds or demotes one.
typedef enum { KIT_NO_CHANGE, KIT_VOTER, KIT_LEARNER, KIT_REMOVED } KitChange;

// A log entry. Make it with kit_entry. For a membership change, then set either `members`, or `change` and `member`.
typedef struct {
    uint64_t term;
    KitMembers members; // the whole new configuration
    KitChange change;   // a change of one server, from which the kit computes the configuration
    int member;
    int tag; // any number that the adapter needs to get the library's entry back, such as its type
    uint32_t size;
    char data[KIT_MAX_DATA_BYTES];
} KitEntry;

typedef struct {
    KitEntry *at;
    size_t count;
} KitEntries;

typedef enum {
    KIT_OTHER,
    KIT_REQUEST_VOTE,
    KIT_REQUEST_VOTE_RESPONSE,
    KIT_PRE_VOTE, // its term is the one that the election would have
    KIT_PRE_VOTE_RESPONSE,
    KIT_APPEND_ENTRIES,
    KIT_APPEND_ENTRIES_RESPONSE, // also the response to a snapshot
    KIT_HEARTBEAT,               // only for a heartbeat without a previous index
    KIT_HEARTBEAT_RESPONSE,
    KIT_INSTALL_SNAPSHOT,
    KIT_TIMEOUT_NOW,
    KIT_FETCH, // a follower asks for the entries after `index`, where its entry has the term `index_term`
} KitMessageType;

// A message. The judge sees the fields that its type has. The receiver gets all of them back.
typedef struct {
    KitMessageType type;
    int from, to; // the kit sets `from`
    bool ok;      // a vote is granted, or entries are accepted
    uint64_t term;
    // The last entry of a candidate or a snapshot, or the entry before `entries`. In a response, the logs match up to
    // `index`.
    uint64_t index, index_term;
    uint64_t commit;
    KitMembers members; // of a snapshot; if empty, the kit computes them from `entries`
    KitEntries entries; // of AppendEntries; for a snapshot, all of its entries
    // The library's own form of the message. Equal messages need equal bytes: clear pointers and padding.
    const void *bytes;
    size_t size;
    const char *what; // optional: a name for a message of type KIT_OTHER, such as "Join", of up to 63 bytes
} KitMessage;

typedef enum { KIT_FOLLOWER, KIT_PRE_CANDIDATE, KIT_CANDIDATE, KIT_LEADER } KitRole;

// The visible state of a running server. `members`, `votes` and `match` are optional, and are checked if they are set.
typedef struct {
    uint64_t term;
    int vote; // 0 without a vote
    KitRole role;
    uint64_t commit, last;
    uint64_t snapshot_index; // the kit remembers the entries up to here, and does not ask for them
    KitMembers members;
    KitSet votes;
    uint64_t match[KIT_MAX_SERVERS + 1];
} KitState;

// The last vote that a server has sent or given to itself, for a library that hides or reuses its own variable. Keep it
// in `storage`, so that it outlives crashes, and assign both fields for each such vote.
typedef struct {
    uint64_t term;
    int candidate;
} KitObservedVote;

// Returns the server's vote in its current term, or 0 if it has not voted in that term.
static inline int kit_vote_in_term(KitObservedVote vote, uint64_t term) {
    return vote.term == term ? vote.candidate : 0;
}

// The simulated disk. Change it only with the kit_save_ functions.
typedef struct {
    uint64_t term;
    int vote;
    KitEntries log;      // all entries from index 1 on: the entry at index N is log.at[N - 1]
    KitEntries snapshot; // the first entries of `log`; its count is the index of the snapshot
} KitDisk;

// The surroundings of one server. They outlive its crashes. An adapter writes only `server` and `storage`.
typedef struct {
    void *server;  // the library's server; NULL after a crash
    void *storage; // the adapter's own disk, if KitDisk does not fit; see kit_may_write
    int id;
    KitSet first_voters, spares;
    uint64_t seed;      // for the library's random numbers; the kit also passes it to srand
    bool lagging_apply; // committed entries must wait for `apply`
    bool ticks;         // the library's own timers run, driven by `tick`
    bool pre_vote;
    size_t batch;      // the maximum number of entries in an AppendEntries; 0 without a limit
    bool hears_leader; // for the present message: the server has heard from a leader recently
    KitDisk disk;
    KitEntries applied; // the state machine: all entries that it has got
} KitHost;

// An option of the library, with the `count` values that a run may draw. The first value is the default.
typedef struct {
    const char *name;
    size_t count;
    int64_t values[KIT_MAX_OPTION_VALUES];
} KitOption;

// The library's timers, in ticks.
typedef struct {
    unsigned heartbeat_ticks, min_election_ticks, max_election_ticks;
    double max_drift; // how much faster one server's clock may run than another's: 0.2 means 20%
} KitClock;

// The calls into a library. Each must let the library finish all its work. The library may refuse any input.
typedef struct {
    const char *name;    // with the version, for reports
    const char *network; // "duplicating" (the default), "unordered" or "fifo"
    bool uses_members_when_appended; // as in the thesis; otherwise when the entry is applied, as in etcd

    // Set a capability only if the adapter follows it.
    bool can_crash_after; // writes and messages reach the kit in their real order
    bool can_fail_blocking_writes; // it calls kit_write_fails
    bool can_pre_vote, can_batch, can_hear_leader, can_have_learners;
    bool has_lease_free_reads; // a quorum confirms each read
    bool reports_applied; // it calls kit_apply; reads and snapshots need this

    void (*start)(KitHost *host); // create host->server from the disk alone
    void (*crash)(KitHost *host); // free host->server without a write; optional, because the kit survives leaks
    // If the library owns its timers, leave out these two, and set `tick` and `clock` instead.
    void (*timeout)(KitHost *host);
    void (*heartbeat)(KitHost *host);
    void (*propose)(KitHost *host, const char *value);
    void (*receive)(KitHost *host, const KitMessage *message); // the message is valid until this returns
    KitState (*state)(KitHost *host);
    KitEntry (*entry)(KitHost *host, uint64_t index); // from the log in memory

    // The rest is optional. Each declares the capability of its name.
    void (*compact)(KitHost *host);
    void (*read)(KitHost *host, uint64_t read);
    void (*transfer)(KitHost *host, int member);
    void (*check_quorum)(KitHost *host);
    void (*change)(KitHost *host, int member, KitChange to);
    void (*change_voters)(KitHost *host, KitSet add, KitSet remove);
    // "unreachable", which is a macro in C23: the connection to `peer` has failed, and with it all calls that wait.
    void (*unreachable_peer)(KitHost *host, int peer);

    // For writes that complete later; see kit_write. `store` declares "pending_writes", and needs `written`.
    void (*store)(KitHost *host, void *write);   // call the kit_save_ functions, and do not tell the library
    void (*written)(KitHost *host, void *write); // tell the library that the write is on the disk
    void (*failed)(KitHost *host, void **writes, size_t count); // without this, the server stops

    // With host->lagging_apply, apply the oldest committed entry that is waiting. Requires `reports_applied`.
    void (*apply)(KitHost *host);
    // Let one tick pass. Requires `clock`. A library without `timeout` and `heartbeat` gets ticks in every run, and the
    // kit declares "own_timers" for it. Others get them with host->ticks.
    void (*tick)(KitHost *host);
    KitClock clock;

    KitOption options[KIT_MAX_OPTIONS]; // such as {{"max_inflight", 3, {256, 1, 2}}}; see kit_option

    // Call kit_promise for each duty that the library fulfils. The kit calls this function once for each run,
    // so the promises may depend on the run's settings in `host` and on kit_option.
    void (*promises)(KitHost *host);
} KitLibrary;

// Respond to the requests on stdin until it ends; return the exit code. Start no thread before: the kit forks.
int kit_main(const KitLibrary *library);

// Helpers

KitEntry kit_entry(uint64_t term, const void *data, size_t size);

// Return this run's value for one of the library's `options`.
int64_t kit_option(const char *name);

// Promise a duty, such as "forward-writes"; docs/reference/guards.md lists them. Call this only from `promises`.
void kit_promise(const char *duty);

// Return zeroed memory that is valid until the end of the present input.
void *kit_scratch(size_t size);

// Return the configuration after some entries, which begin at index 1.
KitMembers kit_members(const KitHost *host, KitEntries entries);

// Report that the library cannot continue, with a text as for printf. This does not return.
void kit_fail(const char *format, ...);

// The network. The kit copies the message, its entries and its bytes.

void kit_send(KitHost *host, const KitMessage *message);

// The disk. Each call is one fsynced write. After the crash point of a step, writes have no effect.

void kit_save_vote(KitHost *host, uint64_t term, int vote);

// Replace the log from the index `first` on. With no entries, this truncates.
void kit_save_entries(KitHost *host, uint64_t first, const KitEntry *entries, size_t count);

// Save host->applied, or the entries of a received snapshot. The later entries of the log stay if `keeps_suffix`.
void kit_save_snapshot(KitHost *host, KitEntries snapshot, bool keeps_suffix);

// Count a write to host->storage. Make it only if this returns true.
bool kit_may_write(KitHost *host);

// With `can_fail_blocking_writes`, call this before each write for which the library waits. If it returns true, skip
// the write, and give the library the error of a failed disk.
bool kit_write_fails(KitHost *host);

// Begin a write that completes later: the kit passes it to `store`, and then to `written`. A crash forgets the pointer.
void kit_write(KitHost *host, void *write);

// The state machine. It is empty before each start.

// Apply the next entry. No-ops and membership changes count, too.
void kit_apply(KitHost *host, KitEntry entry);

// Replace the state machine by host->disk.snapshot, or by the entries of a received snapshot.
void kit_restore(KitHost *host, KitEntries snapshot);

// Answer a read from the present state machine.
void kit_answer(KitHost *host, uint64_t read);

// Answer a read with the result of another server, whose state machine had `applied` entries when it executed the read.
void kit_relay_answer(KitHost *host, uint64_t read, size_t applied);

// Report that the library has promised a client that its write is committed, and not merely accepted.
// The data of the write's entry must contain the value.
void kit_acknowledge(KitHost *host, const void *value, size_t size);

// Report that the library has refused a client's request, now or after it had accepted the request at first.
// `request` is the value of a write, "change" for a membership change, or "transfer". The kit copies it.
void kit_refuse(KitHost *host, const char *request);

// Report that the library has refused a read.
void kit_refuse_read(KitHost *host, uint64_t read);

// Stop a server for good, for example after its removal. It gets no more inputs, and a restart only shows its disk.
void kit_shut_down(KitHost *host);

#ifdef __cplusplus
}
#endif
#endif
