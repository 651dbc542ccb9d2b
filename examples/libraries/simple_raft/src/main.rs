//! simple-raft. With `--bounded`, the log has a capacity and discards applied entries.

use kit::{Body, Entry, Host, Id, Library, ObservedVote, Server, Setup, State, has_option};
use rand::rngs::mock::StepRng;
use simple_raft::log::{RaftLog, mem::RaftLogMemory};
use simple_raft::message::{LogEntry, LogIndex, RaftMessage, RaftMessageDestination, Rpc, SendableRaftMessage};
use simple_raft::node::{RaftConfig, RaftNode};
use std::fmt::{self, Debug, Formatter};

const CAPACITY_BYTES: usize = 20;
const CHUNK_BYTES: usize = 16;

fn main() {
    let library = Library {
        unsupported: vec![("crash", "the library has no API for a restart")],
        // Not "run": the state of a node is private, and has no `Debug`.
        ..Library::new("simple-raft 0.2.0", &["applied"])
    };
    kit::serve(library, SimpleRaft::new);
}

struct SimpleRaft {
    node: RaftNode<RaftLogMemory, StepRng, Id>,
    /// The term of its last election: the library does not show whether it is a candidate.
    election_term: Option<u64>,
    vote: ObservedVote,
    /// A copy of the log, with the discarded entries.
    log: Vec<Entry>,
    applied: Vec<Entry>,
}

impl Debug for SimpleRaft {
    fn fmt(&self, out: &mut Formatter) -> fmt::Result {
        out.debug_struct("SimpleRaft").finish_non_exhaustive()
    }
}

impl Server for SimpleRaft {
    /// The sender, and its message.
    type Message = (Id, RaftMessage);

    // A server starts only once.
    fn start(&mut self, _: &mut Host<Self>) {}
    fn crash(&mut self) {}

    fn timeout(&mut self, host: &mut Host<Self>) {
        if !self.node.is_leader() {
            let term = self.term() + 1;
            self.election_term = Some(term);
            self.vote.record(term, host.setup.id);
            self.tick(host);
        }
    }

    fn heartbeat(&mut self, host: &mut Host<Self>) {
        if !self.node.is_leader() {
            return;
        }
        // The library never repeats a request. An unanswered one counts as a broken connection.
        for peer in self.node.peers().clone() {
            if self.node.replication_state(&peer).unwrap().inflight.is_some() {
                self.node.state_mut().reset_peer(peer);
            }
        }
        self.tick(host);
    }

    /// The duties that the library meets.
    #[rustfmt::skip]
    fn promises(&self, _: &Setup) -> Vec<&'static str> {
        vec![
            "campaign-at-timeout", "campaign-for-a-reason", "ask-all-voters", "win-with-a-quorum", "keep-campaigning",
            "grant-a-free-vote", "adopt-a-newer-term", "answer-an-old-leader", "send-heartbeats", "keep-leading",
            "follow-the-leader", "acknowledge-all-entries", "announce-the-election", "begin-with-a-no-op", "back-off",
            "replicate-in-time", "commit-in-time", "send-entries-at-once", "append-writes", "pipeline-writes",
        ]
    }

    fn propose(&mut self, host: &mut Host<Self>, value: &str) {
        let sends = self.node.append(value.to_string()).map(Vec::from_iter).unwrap_or_default();
        self.finish_step(host, sends);
    }

    fn receive(&mut self, host: &mut Host<Self>, (sender, message): Self::Message) {
        let sends = self.node.receive(message, sender).collect();
        self.finish_step(host, sends);
    }

    fn state(&self) -> State {
        let node = &self.node;
        let term = self.term();
        let match_of = |peer: &Id| Some((*peer, node.replication_state(peer)?.match_idx.id));
        State {
            term,
            vote: self.vote.in_term(term),
            role: match node.leader().0 {
                Some(_) if node.is_leader() => "leader",
                None if self.election_term == Some(term) => "candidate",
                _ => "follower",
            },
            commit: node.last_committed_log_index().id,
            last: node.log().last_index().id,
            matched: node.is_leader().then(|| node.peers().iter().filter_map(match_of).collect()),
            members: None,
        }
    }

    fn log(&self) -> Vec<Entry> {
        self.log.clone()
    }

    fn applied(&self) -> Vec<Entry> {
        self.applied.clone()
    }

    fn describe((_, message): &Self::Message) -> (u64, Body) {
        let body = match message.rpc.as_ref().unwrap() {
            Rpc::VoteRequest(rpc) => Body::request_vote(rpc.last_log_idx.id, rpc.last_log_term.id),
            Rpc::VoteResponse(rpc) => Body::request_vote_response(rpc.vote_granted),
            Rpc::AppendRequest(rpc) => Body::AppendEntries {
                prev_index: rpc.prev_log_idx.id,
                prev_term: rpc.prev_log_term.id,
                entries: rpc.entries.iter().map(traced_entry).collect(),
                commit: rpc.leader_commit.id,
            },
            Rpc::AppendResponse(rpc) => Body::AppendEntriesResponse { success: rpc.success, index: rpc.match_idx.id },
        };
        (message.term.id, body)
    }
}

impl SimpleRaft {
    fn new(setup: &Setup) -> Self {
        let config =
            RaftConfig { election_timeout_ticks: 1, heartbeat_interval_ticks: 1, replication_chunk_size: CHUNK_BYTES };
        let log = RaftLogMemory::with_capacity(0, if has_option("--bounded") { CAPACITY_BYTES } else { usize::MAX });
        let voters = setup.first_members.iter().copied().collect();
        Self {
            node: RaftNode::new(setup.id, voters, log, StepRng::new(0, 0), config),
            election_term: None,
            vote: ObservedVote::default(),
            log: Vec::new(),
            applied: Vec::new(),
        }
    }

    fn term(&self) -> u64 {
        self.node.leader().1.id
    }

    fn tick(&mut self, host: &mut Host<Self>) {
        let sends = self.node.timer_tick().collect();
        self.finish_step(host, sends);
    }

    /// Send the messages, apply the committed entries, and copy the log.
    fn finish_step(&mut self, host: &mut Host<Self>, sends: Vec<SendableRaftMessage<Id>>) {
        for SendableRaftMessage { message, dest } in sends {
            let receivers = match dest {
                RaftMessageDestination::Broadcast => self.node.peers().clone(),
                RaftMessageDestination::To(to) => [to].into(),
            };
            for to in receivers {
                if matches!(&message.rpc, Some(Rpc::VoteResponse(rpc)) if rpc.vote_granted) {
                    self.vote.record(message.term.id, to);
                }
                host.send(to, (host.setup.id, message.clone()));
            }
        }
        self.applied.extend(self.node.take_committed().map(|entry| traced_entry(&entry)));
        let log = self.node.log_mut();
        self.log.truncate(log.prev_index().id as usize);
        for id in log.prev_index().id + 1..=log.last_index().id {
            self.log.push(traced_entry(&log.get(LogIndex { id }).unwrap()));
        }
    }
}

fn traced_entry(entry: &LogEntry) -> Entry {
    Entry::new(entry.term.id, &String::from_utf8_lossy(&entry.data))
}
