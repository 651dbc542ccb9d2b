//! Entries and messages in the format of traces. The cluster adds `id`, `from` and `to`.

use serde_json::{Value, json};

pub fn names(ids: impl IntoIterator<Item = u64>) -> Value {
    ids.into_iter().map(|id| id.to_string()).collect()
}

pub fn entry(term: u64, data: &str) -> Value {
    json!({"term": term, "data": data})
}

pub fn change(term: u64, configuration: Value) -> Value {
    json!({"term": term, "data": configuration.to_string(), "configuration": configuration})
}

/// The index and the term of an entry.
pub type Position = (u64, u64);

pub fn request_vote(term: u64, last: Position) -> Value {
    json!({"type": "RequestVote", "term": term, "last_index": last.0, "last_term": last.1})
}

pub fn vote_response(term: u64, granted: bool) -> Value {
    json!({"type": "RequestVoteResponse", "term": term, "granted": granted})
}

pub fn append(term: u64, prev: Position, entries: Vec<Value>, commit: u64) -> Value {
    json!({
        "type": "AppendEntries", "term": term, "prev_index": prev.0, "prev_term": prev.1,
        "entries": entries, "commit": commit,
    })
}

pub fn append_response(term: u64, success: bool, index: u64) -> Value {
    json!({"type": "AppendEntriesResponse", "term": term, "success": success, "index": index})
}

pub fn snapshot(term: u64, last: Position) -> Value {
    json!({"type": "InstallSnapshot", "term": term, "index": last.0, "index_term": last.1})
}

pub fn other(term: u64, what: &str) -> Value {
    json!({"type": "Other", "term": term, "what": what})
}
