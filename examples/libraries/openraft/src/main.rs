//! openraft with one leader per term. Each server has its own tokio runtime with a paused clock.
//!
//! With `--restore-leader`, a leader still leads after a restart.

mod network;
mod store;

use kit::{Body, Host, Id, Library, Members, ObservedVote, Server, Setup, State, has_option};
use network::{Link, Message, Network, Packet};
use openraft::async_runtime::WatchReceiver;
use openraft::type_config::alias;
use openraft::{ChangeMembers, Config, EntryPayload, Membership, RaftMetrics, ServerState, SnapshotPolicy};
use std::fmt::{self, Debug, Formatter};
use std::{mem::take, time::Duration};
use store::Store;
use tokio::runtime::{Builder, Runtime};

openraft::declare_raft_types!(
    pub Types: R = (), Node = (), LeaderId = openraft::impls::leader_id_std::LeaderId<u64, u64>
);

type Raft = openraft::Raft<Types, Store>;
type Entry = alias::EntryOf<Types>;
type LogId = alias::LogIdOf<Types>;
type Snapshot = alias::SnapshotOf<Types, Vec<kit::Entry>>;
type Vote = alias::VoteOf<Types>;

const STEP_MS: u64 = 1;
const HEARTBEAT_MS: u64 = 1_000;
const ELECTION_MS: u64 = 5_000;

/// The maximum number of entries in one AppendEntries, unless the judge sets it.
const BATCH: usize = 2;

fn main() {
    // Not "run": no hash can see where a task waits.
    let can = ["applied", "batch", "change", "learners", "compact"];
    let library = Library { configuration_from: "appended", ..Library::new("openraft 0.10.0-alpha.37", &can) };
    kit::serve(library, Openraft::new);
}

struct Openraft {
    process: Option<Process>,
    store: Store,
    /// The library also stores the leader in its vote.
    vote: ObservedVote,
}

impl Debug for Openraft {
    fn fmt(&self, out: &mut Formatter) -> fmt::Result {
        out.debug_struct("Openraft").finish_non_exhaustive()
    }
}

impl Openraft {
    fn new(setup: &Setup) -> Self {
        let store = Store::default();
        // `Raft::initialize` writes this entry, but also starts an election.
        let members = Membership::new_with_defaults(vec![setup.first_members.iter().copied().collect()], []);
        let entry = Entry { log_id: LogId::new(0.into(), 0), payload: EntryPayload::Membership(members) };
        store.data().entries.push(entry);
        Self { process: None, store, vote: ObservedVote::default() }
    }

    /// Give the running server an input, and send its messages.
    fn step(&mut self, host: &mut Host<Self>, input: impl FnOnce(&mut Process, Raft)) {
        let process = self.process.as_mut().expect("the server is down");
        let raft = process.raft.clone();
        input(process, raft);
        let metrics = process.metrics();
        if role(metrics.state) != "follower" {
            self.vote.record(metrics.current_term, metrics.id);
        }
        let mut packets = take(&mut *process.network.outbox.lock().unwrap());
        packets.sort_by_cached_key(|packet| (packet.to, format!("{packet:?}"))); // tokio wakes tasks in random order
        for packet in packets {
            if matches!(packet.body, Body::RequestVoteResponse { granted: true, .. }) {
                self.vote.record(packet.term, packet.to);
            }
            host.send(packet.to, packet);
        }
    }
}

impl Server for Openraft {
    type Message = Packet;

    fn start(&mut self, host: &mut Host<Self>) {
        self.process = Some(Process::start(&host.setup, &self.store));
        self.step(host, |process, _| process.advance(STEP_MS));
    }

    fn crash(&mut self) {
        self.store = self.store.after_crash();
        self.process = None;
    }

    fn timeout(&mut self, host: &mut Host<Self>) {
        self.step(host, |process, raft| {
            if process.metrics().state.is_leader() {
                process.advance(ELECTION_MS); // its lease ends
            } else if take(&mut *process.network.saw_newer_log.lock().unwrap()) {
                // The library's timer is off because it is random. It too waits three timeouts after a newer log.
                process.skips_timeout = true;
            } else if !take(&mut process.skips_timeout) {
                process.run(async move { raft.trigger().elect(false).await });
            }
        });
    }

    fn heartbeat(&mut self, host: &mut Host<Self>) {
        self.step(host, |process, raft| {
            process.advance(HEARTBEAT_MS / 2); // lost calls time out after some heartbeats
            process.run(async move { raft.trigger().heartbeat().await });
        });
    }

    /// The duties that the library meets.
    #[rustfmt::skip]
    fn promises(&self, _: &Setup) -> Vec<&'static str> {
        vec![
            "campaign-for-a-reason", "ask-all-voters", "win-with-a-quorum", "keep-campaigning", "grant-a-free-vote",
            "vote-for-an-unknown-server", "answer-an-old-leader", "send-heartbeats", "keep-leading",
            "follow-the-leader", "follow-an-unknown-leader", "acknowledge-all-entries", "announce-the-election",
            "begin-with-a-no-op", "back-off", "commit-in-time", "send-entries-at-once", "send-commits-at-once",
            "send-committed-changes-at-once", "append-writes", "pipeline-writes", "accept-a-change",
        ]
    }

    fn propose(&mut self, host: &mut Host<Self>, value: &str) {
        let value = value.to_string();
        self.step(host, |process, raft| process.run(async move { raft.client_write(value).await }));
    }

    fn receive(&mut self, host: &mut Host<Self>, packet: Packet) {
        self.step(host, |process, raft| {
            let metrics = process.metrics();
            if matches!(packet.message, Message::Vote(..)) && metrics.vote.committed && !metrics.state.is_leader() {
                process.advance(2 * ELECTION_MS); // a follower votes only after the lease of its leader
            }
            process.run(Link { network: process.network.clone(), to: packet.from }.receive(raft, packet.message));
        });
    }

    fn change(&mut self, host: &mut Host<Self>, member: Id, to: &str) {
        self.step(host, |process, raft| {
            let is_voter = process.metrics().membership_config.voter_ids().any(|voter| voter == member);
            let change = match (to, is_voter) {
                ("voter", _) => ChangeMembers::AddVoters([(member, ())].into()),
                (_, true) => ChangeMembers::RemoveVoters([member].into()),
                ("learner", false) => ChangeMembers::AddNodes([(member, ())].into()),
                (_, false) => ChangeMembers::RemoveNodes([member].into()),
            };
            let stays_as_learner = to == "learner";
            process.run(async move { raft.change_membership(change, stays_as_learner).await });
        });
    }

    fn compact(&mut self, host: &mut Host<Self>) {
        self.step(host, |process, raft| process.run(async move { raft.trigger().snapshot().await }));
    }

    fn state(&self) -> State {
        let metrics = self.process.as_ref().expect("the server is down").metrics();
        let progress = metrics.replication.into_iter().flatten();
        let matched = progress.map(|(peer, matched)| (peer, position(matched).0));
        State {
            term: metrics.current_term,
            vote: self.vote.in_term(metrics.current_term),
            role: role(metrics.state),
            commit: position(metrics.local_committed).0,
            last: self.log().len() as u64,
            matched: metrics.state.is_leader().then(|| matched.collect()),
            members: Some(members(metrics.membership_config.membership())),
        }
    }

    fn log(&self) -> Vec<kit::Entry> {
        self.store.data().whole_log()
    }

    fn applied(&self) -> Vec<kit::Entry> {
        self.store.data().machine.entries.clone()
    }

    fn describe(packet: &Packet) -> (u64, Body) {
        (packet.term, packet.body.clone())
    }
}

/// The part of a server that a crash ends.
struct Process {
    raft: Raft,
    network: Network,
    runtime: Runtime,
    skips_timeout: bool,
}

impl Process {
    fn start(setup: &Setup, store: &Store) -> Self {
        let config = Config {
            enable_tick: false,
            heartbeat_interval: HEARTBEAT_MS,
            install_snapshot_timeout: HEARTBEAT_MS,
            election_timeout_min: ELECTION_MS,
            election_timeout_max: ELECTION_MS + 1,
            max_payload_entries: setup.batch.unwrap_or(BATCH) as u64,
            max_in_snapshot_log_to_keep: 0,
            snapshot_policy: SnapshotPolicy::Never,
            enable_leader_restore: Some(has_option("--restore-leader")),
            ..Config::default()
        };
        let config = config.validate().unwrap().into();
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        let network = Network { id: setup.id, ..Network::default() };
        let raft = runtime.block_on(Raft::new(setup.id, config, network.clone(), store.clone(), store.clone()));
        Self { raft: raft.unwrap(), network, runtime, skips_timeout: false }
    }

    fn run(&self, task: impl Future<Output: Send> + Send + 'static) {
        self.runtime.spawn(task);
        self.advance(STEP_MS);
    }

    /// Let time pass. A paused clock advances only when all tasks wait.
    fn advance(&self, milliseconds: u64) {
        self.runtime.block_on(async { tokio::time::sleep(Duration::from_millis(milliseconds)).await });
    }

    fn metrics(&self) -> RaftMetrics<Types> {
        self.runtime.block_on(self.raft.with_raft_state(|_| ())).expect("the library has stopped");
        self.raft.metrics().borrow_watched().clone()
    }
}

fn role(state: ServerState) -> &'static str {
    match state {
        ServerState::Leader => "leader",
        ServerState::Candidate => "candidate",
        _ => "follower",
    }
}

/// Return the index and the term of an entry.
fn position(id: Option<LogId>) -> (u64, u64) {
    id.map_or((0, 0), |id| (id.index, id.leader_id.term))
}

/// Entry 0 is omitted: a trace has the initial members in its header.
fn traced_entries(entries: &[Entry]) -> Vec<kit::Entry> {
    let traced = entries.iter().filter(|entry| entry.log_id.index > 0).map(|entry| {
        let term = entry.log_id.leader_id.term;
        match &entry.payload {
            EntryPayload::Blank => kit::Entry::new(term, "no-op"),
            EntryPayload::Normal(value) => kit::Entry::new(term, value),
            EntryPayload::Membership(membership) => kit::Entry::change(term, members(membership)),
        }
    });
    traced.collect()
}

fn members(membership: &Membership<u64, ()>) -> Members {
    let mut sets = membership.get_joint_config().clone();
    let voters = sets.pop().unwrap_or_default();
    let outgoing = sets.pop().unwrap_or_default();
    Members { voters, outgoing, learners: membership.learner_ids().collect() }
}
