// Validate a KitLibrary, and declare it in the response to "begin".
#include "kit_internal.h"

size_t kit_option_count(const KitLibrary *library) {
    size_t count = 0;
    while (count < KIT_MAX_OPTIONS && library->options[count].name) count++;
    return count;
}

bool kit_can_fail_writes(const KitLibrary *library) { return library->store || library->can_fail_blocking_writes; }

const char *kit_library_mistake(const KitLibrary *library) {
    if (!(library->name && library->start && library->propose && library->receive && library->state && library->entry))
        return "expected name, start, propose, receive, state and entry";
    bool has_both_timers = library->timeout && library->heartbeat;
    bool has_only_tick = library->tick && !library->timeout && !library->heartbeat;
    if (!has_both_timers && !has_only_tick) return "expected both timeout and heartbeat, or only tick with a clock";
    if (library->store && !library->written) return "store requires written";
    if (library->tick && !library->clock.heartbeat_ticks) return "tick requires clock";
    for (size_t i = 0; i < kit_option_count(library); i++)
        if (library->options[i].count < 1 || library->options[i].count > KIT_MAX_OPTION_VALUES)
            return "expected 1 to KIT_MAX_OPTION_VALUES values for each option";
    return NULL;
}

static void put_capability(const char *name, bool has_it) {
    if (!has_it) return;
    kit_put_comma();
    kit_put_string("", name, strlen(name));
}

static void put_capabilities(const KitLibrary *library) {
    kit_put(",\"can\":[");
    put_capability("applied", library->reports_applied);
    put_capability("read", library->read);
    put_capability("compact", library->compact);
    put_capability("transfer", library->transfer);
    put_capability("check_quorum", library->check_quorum);
    put_capability("change", library->change);
    put_capability("change_voters", library->change_voters);
    put_capability("learners", library->can_have_learners);
    put_capability("lease_free_reads", library->has_lease_free_reads);
    put_capability("pre_vote", library->can_pre_vote);
    put_capability("batch", library->can_batch);
    put_capability("hears_leader", library->can_hear_leader);
    put_capability("crash_after", library->can_crash_after);
    put_capability("pending_writes", kit_can_fail_writes(library));
    put_capability("blocking_writes", library->can_fail_blocking_writes);
    put_capability("unreachable", library->unreachable_peer);
    put_capability("apply", library->apply);
    put_capability("tick", library->tick);
    put_capability("own_timers", !library->timeout);
    kit_put("]");
}

static void put_header(const KitLibrary *library, const Request *request) {
    const char *network = library->network ? library->network : "duplicating";
    const char *moment = library->uses_members_when_appended ? "appended" : "applied";
    kit_put(",\"header\":{\"format\":\"raftproof/trace/1\",\"servers\":");
    kit_put_bytes(kit_response, request->server_list, strcspn(request->server_list, "]") + 1);
    kit_put_string(",\"network\":", network, strlen(network));
    kit_put_string(",\"configuration_from\":", moment, strlen(moment));
    if (request->pending_writes) kit_put(",\"pending_writes\":true");
    kit_put("}");
}

static void put_options(const KitLibrary *library) {
    kit_put(",\"options\":{");
    for (size_t i = 0; i < kit_option_count(library); i++) {
        const KitOption *option = &library->options[i];
        kit_put_comma();
        kit_put_string("", option->name, strlen(option->name));
        kit_put(":[");
        for (size_t position = 0; position < option->count; position++) {
            kit_put_comma();
            kit_put_integer(option->values[position]);
        }
        kit_put("]");
    }
    kit_put("}");
}

static void put_clock(const KitClock *clock) {
    kit_put_number(",\"clock\":{\"heartbeat_ticks\":", clock->heartbeat_ticks);
    kit_put_number(",\"min_election_ticks\":", clock->min_election_ticks);
    kit_put_number(",\"max_election_ticks\":", clock->max_election_ticks);
    // In millionths, because printf writes a decimal comma in some locales.
    kit_put(",\"max_drift\":");
    kit_put_integer((int64_t)(clock->max_drift * 1e6 + 0.5));
    kit_put("e-6}");
}

void kit_put_declarations(const KitLibrary *library, const Request *begin) {
    kit_put_string("{\"kit\":\"c " KIT_VERSION "\",\"peer\":", library->name, strlen(library->name));
    put_header(library, begin);
    put_capabilities(library);
    put_options(library);
    if (library->tick) put_clock(&library->clock);
}
