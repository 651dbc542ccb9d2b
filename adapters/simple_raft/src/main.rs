//! simple-raft. With `--bounded`, the log has a capacity and discards applied entries.

use lockstep::{Input, Outgoing, Server, State, has_option, trace};
use rand::rngs::mock::StepRng;
use serde_json::Value;
use simple_raft::log::{RaftLog, mem::RaftLogMemory};
use simple_raft::message::{LogEntry, LogIndex, RaftMessage, RaftMessageDestination, Rpc};
use simple_raft::node::{RaftConfig, RaftNode};

const CAPACITY_BYTES: usize = 20;
const CONFIG: RaftConfig =
    RaftConfig { election_timeout_ticks: 1, heartbeat_interval_ticks: 1, replication_chunk_size: 16 };

struct SimpleRaft {
    node: RaftNode<RaftLogMemory, StepRng, u64>,
    /// The term of its last election: the library does not show whether it is a candidate.
    election_term: Option<u64>,
}

impl Server for SimpleRaft {
    type Message = RaftMessage;
    const NAME: &str = "simple-raft 0.2.0";
    const UNSUPPORTED: &[&str] = &["crash", "restart", "change"];

    fn new(id: u64, voters: &[u64]) -> Self {
        let log = RaftLogMemory::with_capacity(0, if has_option("--bounded") { CAPACITY_BYTES } else { usize::MAX });
        let node = RaftNode::new(id, voters.iter().copied().collect(), log, StepRng::new(0, 0), CONFIG);
        Self { node, election_term: None }
    }

    fn step(&mut self, input: Input<RaftMessage>) -> Vec<Outgoing<RaftMessage>> {
        let node = &mut self.node;
        let peers = Vec::from_iter(node.peers().clone());
        node.take_committed().for_each(drop);
        let sends = match input {
            Input::Timeout if !node.is_leader() => {
                self.election_term = Some(node.leader().1.id + 1);
                node.timer_tick().collect()
            }
            Input::Heartbeat if node.is_leader() => {
                // The library never repeats a request. An unanswered one counts as a broken connection.
                for peer in &peers {
                    if node.replication_state(peer).unwrap().inflight.is_some() {
                        node.state_mut().reset_peer(*peer);
                    }
                }
                node.timer_tick().collect()
            }
            Input::Propose(value) => node.append(value).map(Vec::from_iter).unwrap_or_default(),
            Input::Receive(from, message) => node.receive(message, from).collect(),
            _ => vec![],
        };
        let mut outgoing = vec![];
        for sent in sends {
            let receivers = match sent.dest {
                RaftMessageDestination::Broadcast => &peers[..],
                RaftMessageDestination::To(to) => &[to],
            };
            for &to in receivers {
                outgoing.push(Outgoing { to, traced: traced(&sent.message), message: sent.message.clone() });
            }
        }
        outgoing
    }

    fn state(&mut self) -> State {
        let node = &mut self.node;
        let (compacted, last, term) = (node.log().prev_index().id, node.log().last_index().id, node.leader().1.id);
        let match_of = |peer: &u64| Some((*peer, node.replication_state(peer)?.match_idx.id));
        State {
            term,
            role: match node.leader().0 {
                Some(_) if node.is_leader() => "leader",
                None if self.election_term == Some(term) => "candidate",
                _ => "follower",
            },
            commit: node.last_committed_log_index().id,
            matches: node.peers().iter().filter_map(match_of).collect(),
            compacted,
            entries: (compacted + 1..=last).map(|id| entry(&node.log_mut().get(LogIndex { id }).unwrap())).collect(),
            configuration: None,
        }
    }
}

fn entry(entry: &LogEntry) -> Value {
    trace::entry(entry.term.id, &String::from_utf8_lossy(&entry.data))
}

fn traced(message: &RaftMessage) -> Value {
    let term = message.term.id;
    match message.rpc.as_ref().unwrap() {
        Rpc::VoteRequest(rpc) => trace::request_vote(term, (rpc.last_log_idx.id, rpc.last_log_term.id)),
        Rpc::VoteResponse(rpc) => trace::vote_response(term, rpc.vote_granted),
        Rpc::AppendRequest(rpc) => {
            let entries = rpc.entries.iter().map(entry).collect();
            trace::append(term, (rpc.prev_log_idx.id, rpc.prev_log_term.id), entries, rpc.leader_commit.id)
        }
        Rpc::AppendResponse(rpc) => trace::append_response(term, rpc.success, rpc.match_idx.id),
    }
}

fn main() {
    lockstep::serve::<SimpleRaft>();
}
