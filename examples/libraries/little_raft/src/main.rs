//! little_raft, without snapshots.
//!
//! The state of a replica is private. So the library's file replica.rs is included, unchanged, in a module that can
//! read it. Only public functions change the state.

use kit::{Body, Entry, Host, Id, Library, ObservedVote, Server, Setup, State};
use little_raft::state_machine::{Snapshot, StateMachine, StateMachineTransition, TransitionState};
use little_raft::{cluster, message, state_machine};
use std::sync::{Arc, Mutex};
use std::{cell::Cell, mem::take, time::Duration};

fn main() {
    let library = Library {
        unsupported: vec![("crash", "the library persists nothing")],
        ignored_fields: vec!["LittleRaft.network", "LittleRaft.machine"], // their queues are empty between steps
        network: "fifo",
        ..Library::new("little_raft 0.2.0", &["run"])
    };
    kit::serve(library, LittleRaft::new);
}

mod replica {
    include!(env!("LITTLE_RAFT_REPLICA"));

    /// Return the state without the vote.
    pub(super) fn state(replica: &super::Replica) -> kit::State {
        let matched = replica.match_index.iter().map(|(&peer, &index)| (peer as u64, index as u64));
        kit::State {
            term: replica.current_term as u64,
            role: match replica.state {
                State::Follower => "follower",
                State::Candidate => "candidate",
                State::Leader => "leader",
            },
            commit: replica.commit_index as u64,
            last: log(replica).len() as u64,
            matched: (replica.state == State::Leader).then(|| matched.collect()),
            ..kit::State::default()
        }
    }

    pub(super) fn log(replica: &super::Replica) -> Vec<kit::Entry> {
        super::traced_entries(&replica.log)
    }

    /// Shows the state for the hash. The other fields are constant, are timers that always or never expire, or have
    /// queues that are empty between steps.
    impl std::fmt::Debug for super::Replica {
        fn fmt(&self, out: &mut std::fmt::Formatter) -> std::fmt::Result {
            out.debug_struct("Replica")
                .field("id", &self.id)
                .field("current_term", &self.current_term)
                .field("current_votes", &self.current_votes)
                .field("state", &self.state)
                .field("voted_for", &self.voted_for)
                .field("log", &self.log)
                .field("commit_index", &self.commit_index)
                .field("last_applied", &self.last_applied)
                .field("next_index", &self.next_index)
                .field("match_index", &self.match_index)
                .finish()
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

#[derive(Debug, Default)]
struct Network {
    inbox: Vec<Message>,
    outbox: Vec<(Id, Message)>,
    is_running: Cell<bool>,
}

impl cluster::Cluster<Command, ()> for Network {
    fn send_message(&mut self, to: usize, message: Message) {
        self.outbox.push((to as Id, message));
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

#[derive(Debug, Default)]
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

/// The event that ends the wait of a replica.
enum Wakeup {
    ElectionTimeout,
    Message,
    Command,
}

#[derive(Debug)]
struct LittleRaft {
    replica: Replica,
    network: Arc<Mutex<Network>>,
    machine: Arc<Mutex<Machine>>,
    vote: ObservedVote,
}

impl LittleRaft {
    fn new(setup: &Setup) -> Self {
        let (network, machine) = Default::default();
        let replica = Replica::new(
            setup.id as usize,
            setup.first_members.iter().filter(|&&peer| peer != setup.id).map(|&peer| peer as usize).collect(),
            Arc::clone(&network),
            Arc::clone(&machine),
            0, // no snapshots
            Command("no-op".into()),
            Duration::ZERO,
            (Duration::ZERO, Duration::ZERO), // an iteration without a message starts an election
        );
        Self { replica, network, machine, vote: ObservedVote::default() }
    }

    fn is_leader(&self) -> bool {
        self.state().role == "leader"
    }

    /// Run one iteration of the replica's loop, and send its messages.
    fn iterate(&mut self, host: &mut Host<Self>, wakeup: Wakeup) {
        let (on_message, messages) = crossbeam_channel::unbounded();
        let (on_command, commands) = crossbeam_channel::unbounded();
        match wakeup {
            Wakeup::ElectionTimeout => {}
            Wakeup::Message => on_message.send(()).unwrap(),
            Wakeup::Command => on_command.send(()).unwrap(),
        }
        self.replica.start(messages, commands);
        let State { term, role, .. } = self.state();
        if role != "follower" {
            self.vote.record(term, host.setup.id);
        }
        for (to, message) in take(&mut self.network.lock().unwrap().outbox) {
            if matches!(message, Message::VoteResponse { vote_granted: true, .. }) {
                self.vote.record(term, to);
            }
            host.send(to, message);
        }
    }
}

impl Server for LittleRaft {
    type Message = Message;

    // A server starts only once.
    fn start(&mut self, _: &mut Host<Self>) {}
    fn crash(&mut self) {}

    fn timeout(&mut self, host: &mut Host<Self>) {
        if !self.is_leader() {
            self.iterate(host, Wakeup::ElectionTimeout);
        }
    }

    fn heartbeat(&mut self, host: &mut Host<Self>) {
        if self.is_leader() {
            self.iterate(host, Wakeup::Command); // sends the same messages as the timer
        }
    }

    /// The duties that the library meets, or neglects only through a known bug.
    #[rustfmt::skip]
    fn promises(&self, _: &Setup) -> Vec<&'static str> {
        vec![
            "campaign-at-timeout", "campaign-for-a-reason", "ask-all-voters", "win-with-a-quorum", "keep-campaigning",
            "grant-a-free-vote", "adopt-a-newer-term", "send-heartbeats", "keep-leading", "follow-the-leader",
            "acknowledge-all-entries", "begin-with-a-no-op", "back-off", "replicate-in-time", "commit-in-time",
            "send-entries-at-once", "append-writes", "pipeline-writes",
        ]
    }

    fn propose(&mut self, host: &mut Host<Self>, value: &str) {
        if self.is_leader() {
            self.machine.lock().unwrap().pending.push(Command(value.into()));
            self.iterate(host, Wakeup::Command);
        }
    }

    fn receive(&mut self, host: &mut Host<Self>, message: Message) {
        self.network.lock().unwrap().inbox.push(message);
        self.iterate(host, Wakeup::Message);
    }

    fn state(&self) -> State {
        let state = replica::state(&self.replica);
        State { vote: self.vote.in_term(state.term), ..state }
    }

    fn log(&self) -> Vec<Entry> {
        replica::log(&self.replica)
    }

    fn describe(message: &Message) -> (u64, Body) {
        match *message {
            Message::VoteRequest { term, last_log_index, last_log_term, .. } => {
                (term as u64, Body::request_vote(last_log_index as u64, last_log_term as u64))
            }
            Message::VoteResponse { term, vote_granted, .. } => {
                (term as u64, Body::request_vote_response(vote_granted))
            }
            Message::AppendEntryRequest { term, prev_log_index, prev_log_term, ref entries, commit_index, .. } => {
                let body = Body::AppendEntries {
                    prev_index: prev_log_index as u64,
                    prev_term: prev_log_term as u64,
                    entries: traced_entries(entries),
                    commit: commit_index as u64,
                };
                (term as u64, body)
            }
            Message::AppendEntryResponse { term, success, last_index, .. } => {
                (term as u64, Body::AppendEntriesResponse { success, index: last_index as u64 })
            }
            _ => unreachable!("snapshots are off"),
        }
    }
}

fn traced_entries(entries: &[message::LogEntry<Command>]) -> Vec<Entry> {
    entries.iter().filter(|one| one.index > 0).map(|one| Entry::new(one.term as u64, &one.transition.0)).collect()
}
