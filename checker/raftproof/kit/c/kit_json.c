// Parse requests, and write the parts of responses. The formats are in docs/reference/traces.md.
#include "kit_internal.h"

// In the order of their enums.
static const char *const REQUEST_KINDS[] = {
    "begin", "restart", "crash", "deliver", "timeout", "heartbeat", "propose", "change", "change_voters",
    "apply", "unreachable", "tick", "compact", "read", "transfer", "check_quorum", "sync", "complete", "fail",
};
static const char *const CHANGES[] = {"", "voter", "learner", "removed"};
static const char *const ROLES[] = {"follower", "pre-candidate", "candidate", "leader"};
static const char *const MESSAGE_TYPES[] = {
    "Other",
    "RequestVote",
    "RequestVoteResponse",
    "PreVote",
    "PreVoteResponse",
    "AppendEntries",
    "AppendEntriesResponse",
    "Heartbeat",
    "HeartbeatResponse",
    "InstallSnapshot",
    "TimeoutNow",
    "Fetch",
};

// Requests

static const char *skip_separators(const char *text) {
    while (*text == ' ' || *text == ',' || *text == ':' || *text == '\t') text++;
    return text;
}

static const char *skip_string(const char *text) {
    for (text++; *text != '"'; text++) {
        if (*text == '\\') text++;
        if (!*text) kit_fail("kit: invalid request: a string does not end");
    }
    return text + 1;
}

static const char *skip_value(const char *text) {
    if (!*text) kit_fail("kit: invalid request: expected a JSON value");
    if (*text == '"') return skip_string(text);
    if (*text != '[' && *text != '{') return text + 1 + strcspn(text + 1, ",]}");
    text = skip_separators(text + 1);
    while (*text != ']' && *text != '}') text = skip_separators(skip_value(text));
    return text + 1;
}

static const char *element_at(const char *text) {
    text = skip_separators(text);
    return *text == ']' || *text == '}' ? NULL : text;
}

static const char *first_element(const char *array) { return array ? element_at(array + 1) : NULL; }

static const char *next_element(const char *element) { return element_at(skip_value(element)); }

static bool is_string(const char *json, const char *text) {
    if (*json++ != '"') return false;
    while (*text && *json == *text) json++, text++;
    return !*text && *json == '"';
}

// Return the position of a string in a list; `count` if it is missing.
static int position_of(const char *json, const char *const *names, int count) {
    int position = 0;
    while (position < count && !is_string(json, names[position])) position++;
    return position;
}

// Return the number in 7, "7" or "r7".
static uint64_t number_of(const char *json) { return strtoull(json + strspn(json, "\"r"), NULL, 10); }

static int server_of(const char *json) {
    uint64_t id = number_of(json);
    if (id < 1 || id > KIT_MAX_SERVERS) kit_fail("kit: invalid server: expected 1 to %d", KIT_MAX_SERVERS);
    return (int)id;
}

static KitSet servers_of(const char *array) {
    KitSet servers = 0;
    for (const char *name = first_element(array); name; name = next_element(name))
        servers |= 1u << server_of(name);
    return servers;
}

static void parse_value(Request *request, const char *json) {
    size_t size = (size_t)(skip_value(json) - json) - 2;
    if (size >= sizeof request->value) kit_fail("kit: invalid value: expected under %d bytes", KIT_MAX_DATA_BYTES);
    memcpy(request->value, json + 1, size);
}

static void parse_field(Request *request, const char *key, const char *json) {
    if (is_string(key, "do")) request->kind = (RequestKind)position_of(json, REQUEST_KINDS, DO_UNKNOWN);
    else if (is_string(key, "server")) request->server = server_of(json);
    else if (is_string(key, "message")) request->message = number_of(json);
    else if (is_string(key, "value")) parse_value(request, json);
    else if (is_string(key, "member")) request->member = server_of(json);
    else if (is_string(key, "to")) request->to = (KitChange)position_of(json, CHANGES, KIT_REMOVED);
    else if (is_string(key, "add")) request->add = servers_of(json);
    else if (is_string(key, "remove")) request->remove = servers_of(json);
    else if (is_string(key, "read")) request->read = number_of(json);
    else if (is_string(key, "hears_leader")) request->hears_leader = *json == 't';
    else if (is_string(key, "spares")) request->spares = servers_of(json);
    else if (is_string(key, "seed")) request->seed = number_of(json);
    else if (is_string(key, "pre_vote")) request->pre_vote = *json == 't';
    else if (is_string(key, "pending_writes")) request->pending_writes = *json == 't';
    else if (is_string(key, "lagging_apply")) request->lagging_apply = *json == 't';
    else if (is_string(key, "ticks")) request->ticks = *json == 't';
    else if (is_string(key, "options")) request->options = json;
    else if (is_string(key, "batch")) request->batch = number_of(json);
    else if (is_string(key, "servers")) {
        request->server_list = json;
        request->servers = servers_of(json);
    } else if (is_string(key, "crash_after")) {
        request->crashes = true;
        request->crash_after = number_of(json);
    }
}

Request kit_parse_request(const char *object) {
    if (*object != '{') kit_fail("kit: invalid request: expected a JSON object");
    Request request;
    memset(&request, 0, sizeof request);
    request.kind = DO_UNKNOWN;
    for (const char *key = first_element(object); key;) {
        const char *json = skip_separators(skip_value(key));
        parse_field(&request, key, json);
        key = next_element(json);
    }
    return request;
}

int64_t kit_integer_field(const char *object, const char *name, int64_t fallback) {
    for (const char *key = first_element(object); key;) {
        const char *json = skip_separators(skip_value(key));
        if (is_string(key, name)) return strtoll(json, NULL, 10);
        key = next_element(json);
    }
    return fallback;
}

// Responses. printf would take most of the adapter's time.

void kit_put(const char *json) { kit_put_bytes(kit_response, json, strlen(json)); }

void kit_put_comma(void) {
    char last = kit_response->at[kit_response->size - 1];
    if (last != '[' && last != '{') kit_put(",");
}

void kit_put_number(const char *prefix, uint64_t number) {
    char digits[20];
    size_t start = sizeof digits;
    do {
        digits[--start] = (char)('0' + number % 10);
        number /= 10;
    } while (number);
    kit_put(prefix);
    kit_put_bytes(kit_response, digits + start, sizeof digits - start);
}

void kit_put_integer(int64_t integer) {
    kit_put_number(integer < 0 ? "-" : "", integer < 0 ? 0 - (uint64_t)integer : (uint64_t)integer);
}

void kit_put_name(const char *prefix, int server) {
    kit_put(prefix);
    kit_put_number("\"", (uint64_t)server);
    kit_put("\"");
}

// Each byte becomes one character, so any bytes are valid, and different bytes give different strings.
static void put_escaped(const char *text, size_t size) {
    static const char HEX[] = "0123456789abcdef";
    for (size_t i = 0; i < size; i++) {
        unsigned char byte = (unsigned char)text[i];
        if (byte >= ' ' && byte <= '~' && byte != '"' && byte != '\\') {
            *kit_extend(kit_response, 1) = text[i];
        } else {
            char escape[] = {'\\', 'u', '0', '0', HEX[byte >> 4], HEX[byte & 15]};
            kit_put_bytes(kit_response, escape, sizeof escape);
        }
    }
}

void kit_put_string(const char *prefix, const char *text, size_t size) {
    kit_put(prefix);
    kit_put("\"");
    put_escaped(text, size);
    kit_put("\"");
}

static void put_text(const char *prefix, const char *text) { kit_put_string(prefix, text, strlen(text)); }

static void put_flag(const char *prefix, bool flag) {
    kit_put(prefix);
    kit_put(flag ? "true" : "false");
}

static void put_servers(const char *prefix, KitSet servers) {
    kit_put(prefix);
    kit_put("[");
    for (int id = 1; id <= KIT_MAX_SERVERS; id++) {
        if (!(servers >> id & 1)) continue;
        kit_put_comma();
        kit_put_name("", id);
    }
    kit_put("]");
}

static void put_configuration(KitMembers members) {
    put_servers(",\"configuration\":{\"voters\":", members.voters);
    if (members.outgoing) put_servers(",\"outgoing\":", members.outgoing);
    if (members.learners) put_servers(",\"learners\":", members.learners);
    kit_put("}");
}

static void put_match(const KitState *state) {
    kit_put(",\"match\":{");
    for (int id = 1; id <= KIT_MAX_SERVERS; id++) {
        if (!state->match[id]) continue;
        kit_put_comma();
        kit_put_name("", id);
        kit_put_number(":", state->match[id]);
    }
    kit_put("}");
}

static bool has_match(const KitState *state) {
    for (int id = 1; id <= KIT_MAX_SERVERS; id++)
        if (state->match[id]) return true;
    return false;
}

void kit_put_state(const KitState *state) {
    kit_put_number("\"state\":{\"term\":", state->term);
    if (state->vote) kit_put_name(",\"vote\":", state->vote);
    else kit_put(",\"vote\":null");
    put_text(",\"role\":", ROLES[state->role]);
    kit_put_number(",\"commit\":", state->commit);
    kit_put_number(",\"last\":", state->last);
    if (state->members.voters) put_configuration(state->members);
    if (state->role == KIT_CANDIDATE && state->votes) put_servers(",\"votes\":", state->votes);
    if (state->role == KIT_LEADER && has_match(state)) put_match(state);
    kit_put("}");
}

// The judge compares entries by this text, so it has all fields that tell two entries apart.
static void put_data(const KitEntry *entry) {
    kit_put(",\"data\":\"");
    put_escaped(entry->data, entry->size);
    if (entry->change) {
        kit_put_number(entry->size ? " (" : "(", (uint64_t)entry->member);
        kit_put(": ");
        kit_put(CHANGES[entry->change]);
        kit_put(")");
    }
    if (entry->tag) kit_put_number("#", (unsigned)entry->tag);
    kit_put("\"");
}

void kit_put_entries(const char *prefix, KitEntries entries, size_t first, KitMembers members_before) {
    KitMembers members = members_before;
    kit_put(prefix);
    kit_put("[");
    for (size_t i = 0; i < entries.count; i++) {
        const KitEntry *entry = &entries.at[i];
        members = kit_members_after(members, entry);
        if (i < first) continue;
        kit_put_comma();
        kit_put_number("{\"term\":", entry->term);
        if (entry->size || entry->change || entry->tag) put_data(entry);
        if (entry->change || entry->members.voters) put_configuration(members);
        kit_put("}");
    }
    kit_put("]");
}

void kit_put_message(const KitMessage *message, KitMembers members_before, uint64_t id) {
    kit_put_number("{\"id\":", id);
    put_text(",\"type\":", MESSAGE_TYPES[message->type]);
    kit_put_name(",\"from\":", message->from);
    kit_put_name(",\"to\":", message->to);
    kit_put_number(",\"term\":", message->term);
    switch (message->type) {
    case KIT_REQUEST_VOTE:
    case KIT_PRE_VOTE:
    case KIT_FETCH:
        kit_put_number(",\"last_index\":", message->index);
        kit_put_number(",\"last_term\":", message->index_term);
        break;
    case KIT_REQUEST_VOTE_RESPONSE:
    case KIT_PRE_VOTE_RESPONSE:
        put_flag(",\"granted\":", message->ok);
        break;
    case KIT_APPEND_ENTRIES:
        kit_put_number(",\"prev_index\":", message->index);
        kit_put_number(",\"prev_term\":", message->index_term);
        kit_put_number(",\"commit\":", message->commit);
        kit_put_entries(",\"entries\":", message->entries, 0, members_before);
        break;
    case KIT_APPEND_ENTRIES_RESPONSE:
        put_flag(",\"success\":", message->ok);
        if (message->ok) kit_put_number(",\"index\":", message->index);
        break;
    case KIT_HEARTBEAT:
        kit_put_number(",\"commit\":", message->commit);
        break;
    case KIT_INSTALL_SNAPSHOT:
        kit_put_number(",\"index\":", message->index);
        kit_put_number(",\"index_term\":", message->index_term);
        put_configuration(message->members);
        break;
    case KIT_OTHER:
        if (*message->what) put_text(",\"what\":", message->what);
        break;
    default:
        break;
    }
    kit_put("}");
}
