import java.util.*;

/** A JSON object, and the objects of the trace format (docs/reference/traces.md). */
final class Json extends LinkedHashMap<String, Object> {
    static Json of(Object... keysAndValues) {
        return new Json().with(keysAndValues);
    }

    Json with(Object... keysAndValues) {
        for (int i = 0; i < keysAndValues.length; i += 2) put((String) keysAndValues[i], keysAndValues[i + 1]);
        return this;
    }

    long number(String key) {
        return ((Number) get(key)).longValue();
    }

    static Json state(long term, String vote, String role, long commit, long last) {
        return of("term", term, "vote", vote, "role", role, "commit", commit, "last", last);
    }

    static Json entry(long term, String data) {
        return of("term", term, "data", data);
    }

    static Json message(String type, long term, Object... fields) {
        return of("type", type, "term", term).with(fields);
    }

    static Json voteRequest(long term, long lastIndex, long lastTerm) {
        return message("RequestVote", term, "last_index", lastIndex, "last_term", lastTerm);
    }

    static Json voteResponse(long term, boolean granted) {
        return message("RequestVoteResponse", term, "granted", granted);
    }

    static Json append(long term, long prevIndex, long prevTerm, List<Json> entries, long commit) {
        return message("AppendEntries", term, "prev_index", prevIndex, "prev_term", prevTerm)
                .with("entries", entries, "commit", commit);
    }

    static Json appendResponse(long term, boolean success, long index) {
        return message("AppendEntriesResponse", term, "success", success, "index", success ? index : 0);
    }

    static Json fetch(long term, long lastIndex, long lastTerm) {
        return message("Fetch", term, "last_index", lastIndex, "last_term", lastTerm);
    }

    static Json snapshot(long term, long index, long indexTerm) {
        return message("InstallSnapshot", term, "index", index, "index_term", indexTerm);
    }
}
