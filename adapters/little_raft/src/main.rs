//! little_raft, without snapshots.
//!
//! The state of a replica is private. So the library's file replica.rs is included, unchanged, in a module that can
//! read it. Only public functions change the state.

use lockstep::{Input, Outgoing, Server, State, trace};
use little_raft::state_machine::{Snapshot, StateMachine, StateMachineTransition, TransitionState};
use little_raft::{cluster, message, state_machine};
use serde_json::Value;
use std::sync::{Arc, Mutex};
use std::{cell::Cell, mem::take, time::Duration};

mod replica {
    include!(env!("LITTLE_RAFT_REPLICA"));

    pub(super) fn state(replica: &super::Replica) -> lockstep::State {
        lockstep::State {
            term: replica.current_term as u64,
            role: match replica.state {
                State::Follower => "follower",
                State::Candidate => "candidate",
                State::Leader => "leader",
            },
            commit: replica.commit_index as u64,
            compacted: replica.index_offset.saturating_sub(1) as u64,
            entries: super::traced_entries(&replica.log),
            matches: replica.match_index.iter().map(|(&peer, &index)| (peer as u64, index as u64)).collect(),
            configuration: None,
        }
    }
}

/// A heartbeat timer that never expires. The library's own starts a thread.
mod timer {
    use crossbeam_channel::{Receiver, never};

    pub struct Timer(Receiver<()>);

    impl Timer {
        pub fn new(_: std::time::Duration) -> Self {
            Self(never())
        }
        pub fn renew(&mut self) {}
        pub fn get_rx(&self) -> &Receiver<()> {
            &self.0
        }
    }
}

type Replica = replica::Replica<Network, Machine, Command, ()>;
type Message = message::Message<Command, ()>;

#[derive(Clone, Debug)]
struct Command(String);

impl StateMachineTransition for Command {
    type TransitionID = ();
    fn get_id(&self) {}
}

#[derive(Default)]
struct Network {
    inbox: Vec<Message>,
    outbox: Vec<Outgoing<Message>>,
    is_running: Cell<bool>,
}

impl cluster::Cluster<Command, ()> for Network {
    fn send_message(&mut self, to: usize, message: Message) {
        self.outbox.push(Outgoing { to: to as u64, traced: traced(&message), message });
    }
    fn receive_messages(&mut self) -> Vec<Message> {
        take(&mut self.inbox)
    }
    /// End the loop of `Replica::start` after one iteration.
    fn halt(&self) -> bool {
        self.is_running.replace(!self.is_running.get())
    }
    fn register_leader(&mut self, _: Option<usize>) {}
}

#[derive(Default)]
struct Machine {
    pending: Vec<Command>,
}

impl StateMachine<Command, ()> for Machine {
    fn register_transition_state(&mut self, _: (), _: TransitionState) {}
    fn apply_transition(&mut self, _: Command) {}
    fn get_pending_transitions(&mut self) -> Vec<Command> {
        take(&mut self.pending)
    }
    fn get_snapshot(&mut self) -> Option<Snapshot<()>> {
        None
    }
    fn create_snapshot(&mut self, last_included_index: usize, last_included_term: usize) -> Snapshot<()> {
        Snapshot { last_included_index, last_included_term, data: () }
    }
    fn set_snapshot(&mut self, _: Snapshot<()>) {}
}

struct LittleRaft {
    replica: Replica,
    network: Arc<Mutex<Network>>,
    machine: Arc<Mutex<Machine>>,
}

impl Server for LittleRaft {
    type Message = Message;
    const NAME: &str = "little_raft 0.2.0";
    const NETWORK: &str = "fifo";
    const UNSUPPORTED: &[&str] = &["crash", "restart", "change"];

    fn new(id: u64, voters: &[u64]) -> Self {
        let (network, machine) = Default::default();
        let replica = Replica::new(
            id as usize,
            voters.iter().filter(|&&peer| peer != id).map(|&peer| peer as usize).collect(),
            Arc::clone(&network),
            Arc::clone(&machine),
            0, // no snapshots
            Command("no-op".into()),
            Duration::ZERO,
            (Duration::ZERO, Duration::ZERO), // an iteration without a message starts an election
        );
        Self { replica, network, machine }
    }

    fn step(&mut self, input: Input<Message>) -> Vec<Outgoing<Message>> {
        let (on_message, messages) = crossbeam_channel::unbounded();
        let (on_command, commands) = crossbeam_channel::unbounded();
        match (input, self.state().role == "leader") {
            (Input::Timeout, false) => {}
            (Input::Heartbeat, true) => on_command.send(()).unwrap(), // sends the same messages as the timer
            (Input::Propose(value), true) => {
                self.machine.lock().unwrap().pending.push(Command(value));
                on_command.send(()).unwrap();
            }
            (Input::Receive(_, message), _) => {
                self.network.lock().unwrap().inbox.push(message);
                on_message.send(()).unwrap();
            }
            _ => return vec![],
        }
        self.replica.start(messages, commands);
        take(&mut self.network.lock().unwrap().outbox)
    }

    fn state(&mut self) -> State {
        replica::state(&self.replica)
    }
}

fn traced_entries(entries: &[message::LogEntry<Command>]) -> Vec<Value> {
    entries.iter().filter(|one| one.index > 0).map(|one| trace::entry(one.term as u64, &one.transition.0)).collect()
}

fn traced(message: &Message) -> Value {
    match *message {
        Message::VoteRequest { term, last_log_index, last_log_term, .. } => {
            trace::request_vote(term as u64, (last_log_index as u64, last_log_term as u64))
        }
        Message::VoteResponse { term, vote_granted, .. } => trace::vote_response(term as u64, vote_granted),
        Message::AppendEntryRequest { term, prev_log_index, prev_log_term, ref entries, commit_index, .. } => {
            let prev = (prev_log_index as u64, prev_log_term as u64);
            trace::append(term as u64, prev, traced_entries(entries), commit_index as u64)
        }
        Message::AppendEntryResponse { term, success, last_index, .. } => {
            trace::append_response(term as u64, success, last_index as u64)
        }
        _ => unreachable!("snapshots are off"),
    }
}

fn main() {
    lockstep::serve::<LittleRaft>();
}
