//! The library's values in the words of docs/reference/traces.md.

use kit::{Body, Entry, Members};
use raft::eraftpb::{self as pb, ConfState, EntryType, Message, MessageType};
use raft::StateRole;

pub fn entry(entry: &pb::Entry) -> Entry {
    if entry.get_entry_type() == EntryType::EntryConfChange {
        return Entry {
            term: entry.term,
            data: "change".into(),
            members: serde_json::from_slice(&entry.context).ok(),
            change: None,
        };
    }
    let data = if entry.data.is_empty() { "no-op".into() } else { String::from_utf8_lossy(&entry.data).into_owned() };
    Entry { term: entry.term, data, members: None, change: None }
}

pub fn entries_in(snapshot: &pb::Snapshot) -> Vec<Entry> {
    serde_json::from_slice(&snapshot.data).unwrap_or_default()
}

pub fn snapshot_of(entries: &[Entry], first_members: &[u64]) -> pb::Snapshot {
    let members = match entries.iter().rev().find_map(|entry| entry.members.clone()) {
        Some(members) => (Vec::from_iter(members.voters), Vec::from_iter(members.learners)),
        None => (first_members.to_vec(), Vec::new()),
    };
    let mut snapshot = pb::Snapshot { data: serde_json::to_vec(entries).unwrap().into(), ..Default::default() };
    let metadata = snapshot.mut_metadata();
    metadata.set_conf_state(members.into());
    (metadata.index, metadata.term) = (entries.len() as u64, entries.last().map_or(0, |entry| entry.term));
    snapshot
}

pub fn members(state: &ConfState) -> Members {
    let set = |ids: &[u64]| ids.iter().copied().collect();
    Members { voters: set(&state.voters), outgoing: set(&state.voters_outgoing), learners: set(&state.learners) }
}

pub fn role(role: StateRole) -> &'static str {
    match role {
        StateRole::Follower => "follower",
        StateRole::PreCandidate => "pre-candidate",
        StateRole::Candidate => "candidate",
        StateRole::Leader => "leader",
    }
}

/// Messages that ask for votes or refuse them also tell a committed entry, and the receiver may commit it.
pub fn body(message: &Message) -> Body {
    let Message { index, log_term, commit, commit_term, .. } = *message;
    let granted = !message.reject;
    match message.get_msg_type() {
        MessageType::MsgRequestVote => {
            Body::RequestVote { last_index: index, last_term: log_term, commit, commit_term }
        }
        MessageType::MsgRequestPreVote => Body::PreVote { last_index: index, last_term: log_term, commit, commit_term },
        MessageType::MsgRequestVoteResponse => Body::RequestVoteResponse { granted, commit, commit_term },
        MessageType::MsgRequestPreVoteResponse => Body::PreVoteResponse { granted, commit, commit_term },
        MessageType::MsgAppend => {
            let entries = message.entries.iter().map(entry).collect();
            Body::AppendEntries { prev_index: index, prev_term: log_term, entries, commit }
        }
        MessageType::MsgAppendResponse => Body::AppendEntriesResponse { success: granted, index },
        MessageType::MsgHeartbeat => Body::Heartbeat { commit },
        MessageType::MsgHeartbeatResponse => Body::HeartbeatResponse,
        MessageType::MsgSnapshot => {
            let metadata = message.get_snapshot().get_metadata();
            let configuration = Some(members(metadata.get_conf_state()));
            Body::InstallSnapshot { index: metadata.index, index_term: metadata.term, configuration }
        }
        MessageType::MsgTimeoutNow => Body::TimeoutNow,
        // A leader answers a read with its commit index, whose entry is of its own term. The receiver may commit it.
        MessageType::MsgReadIndexResp => {
            Body::Other { what: "MsgReadIndexResp".into(), commit: index, commit_term: message.term }
        }
        other => Body::Other { what: format!("{other:?}"), commit: 0, commit_term: 0 },
    }
}
