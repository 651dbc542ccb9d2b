//! openraft with one leader per term. Each server has its own tokio runtime with a paused clock.
//!
//! With `--no-leader-restore`, a leader does not continue its term after a restart.

mod network;
mod process;
mod store;

use kit::{Body, Clock, Disk, Host, Id, Library, Members, Server, Setup, State, Write};
use network::{Link, Message, Packet};
use openraft::rt::deterministic_rng::DeterministicRng;
use openraft::type_config::alias;
use openraft::{ChangeMembers, EntryPayload, Membership, ReadPolicy, ServerState};
use process::{Effect, Process};
use std::collections::BTreeMap;
use std::mem::take;
use store::{Data, Store};

openraft::declare_raft_types!(
    pub Types:
        R = (),
        Node = (),
        LeaderId = openraft::impls::leader_id_std::LeaderId<u64, u64>,
        AsyncRuntime = SeededRuntime,
);

type SeededRuntime = DeterministicRng<openraft::impls::TokioRuntime>;
type Raft = openraft::Raft<Types, Store>;
type Entry = alias::EntryOf<Types>;
type LogId = alias::LogIdOf<Types>;
type Snapshot = alias::SnapshotOf<Types, Vec<kit::Entry>>;
type Vote = alias::VoteOf<Types>;

/// By default, a call times out after 50 ms, and heartbeats are at most 60 ms apart.
const TICK_MS: u64 = 30;
const LEASE_MS: u64 = 300;

/// An election timeout takes 150 to 300 ms. A lease comes before it, and 600 ms more if a voter had a newer log.
const CLOCK: Clock = Clock { heartbeat_ticks: 2, min_election_ticks: 5, max_election_ticks: 41, max_drift: 0.5 };

#[rustfmt::skip]
const CAPABILITIES: &[&str] = &[
    "applied", "batch", "change", "change_voters", "learners", "compact", "read", "lease_free_reads", "transfer",
    "pre_vote", "hears_leader", "tick", "unreachable", "crash_after", "pending_writes", "blocking_writes",
];

fn main() {
    let library = Library {
        configuration_from: "appended",
        clock: Some(CLOCK),
        options: vec![
            ("max_payload_entries", vec![300, 1, 2]),
            ("keeps_snapshots", vec![1, 0]),
            ("saves_committed", vec![1, 0]),
        ],
        ..Library::new("openraft 0.10.0-alpha.37", CAPABILITIES)
    };
    kit::serve(library, Openraft::new);
}

struct Openraft {
    process: Option<Process>,
    disk: Data,
    /// The vote that the server has given in each term. The library's own variable also stores the leader.
    votes: BTreeMap<u64, Id>,
}

impl Openraft {
    fn new(setup: &Setup) -> Self {
        // `Raft::initialize` writes this entry, but also starts an election.
        let members = Membership::new_with_defaults(vec![setup.first_members.iter().copied().collect()], []);
        let entry = Entry { log_id: LogId::new(0.into(), 0), payload: EntryPayload::Membership(members) };
        let mut disk = Data::default();
        disk.entries.push(entry);
        Self { process: None, disk, votes: BTreeMap::new() }
    }

    fn process(&self) -> &Process {
        self.process.as_ref().expect("the server is down")
    }

    /// Give the running server an input, and pass on its effects.
    fn step(&mut self, host: &mut Host<Self>, input: impl FnOnce(&mut Process, Raft)) {
        let process = self.process.as_mut().expect("the server is down");
        let raft = process.raft.clone();
        input(process, raft);
        process.settle();
        let metrics = process.metrics();
        if role(metrics.state) != "follower" {
            self.votes.insert(metrics.current_term, metrics.id);
        }
        for effect in process.effects.take() {
            match effect {
                Effect::Send(packet) => {
                    if matches!(packet.body, Body::RequestVoteResponse { granted: true, .. }) {
                        self.votes.insert(packet.term, packet.to);
                    }
                    host.send(packet.to, packet);
                }
                Effect::Save(data) if host.may_write() => self.disk = data,
                Effect::Save(_) => {}
                Effect::Append(data) => host.write(data),
                Effect::Acknowledge(value) => host.acknowledge(&value),
                Effect::Answer(read, applied) => host.answer(&read, applied),
                Effect::Refuse(request) => host.refuse(&request),
            }
        }
    }

    fn hold_transfers(&self, holds: bool) {
        self.process().network.holds_transfers.send_replace(holds);
    }

    fn change_members(&mut self, host: &mut Host<Self>, change: ChangeMembers<Id, ()>, keeps_learners: bool) {
        self.step(host, |process, raft| {
            process.request("change", async move { raft.change_membership(change, keeps_learners).await });
        });
    }
}

impl Server for Openraft {
    type Message = Packet;

    fn start(&mut self, host: &mut Host<Self>) {
        self.process = Some(Process::start(&host.setup, self.disk.clone()));
        self.step(host, |_, _| {});
    }

    fn crash(&mut self) {
        self.process = None;
        self.votes.retain(|term, _| *term <= self.disk.term());
    }

    fn tick(&mut self, host: &mut Host<Self>) {
        self.hold_transfers(false);
        self.step(host, |process, _| process.tick());
    }

    fn timeout(&mut self, host: &mut Host<Self>) {
        let pre_vote = host.setup.pre_vote;
        self.step(host, |process, raft| {
            let leads = process.metrics().state.is_leader();
            process.advance(LEASE_MS + 1);
            if take(&mut *process.network.saw_newer_log.lock().unwrap()) {
                process.skips_timeout = true; // the library's own timer also waits three times as long then
            } else if !take(&mut process.skips_timeout) && !leads {
                process.spawn(async move { raft.trigger().elect(pre_vote).await });
            }
        });
    }

    fn heartbeat(&mut self, host: &mut Host<Self>) {
        self.hold_transfers(false);
        self.step(host, |process, raft| {
            process.advance(TICK_MS); // lost calls time out after two heartbeats
            process.spawn(async move { raft.trigger().heartbeat().await });
        });
    }

    /// The duties that the library meets. By design, a leader whose lease has expired refuses writes and changes.
    #[rustfmt::skip]
    fn promises(&self, _: &Setup) -> Vec<&'static str> {
        vec![
            "time-out", "ask-all-voters", "keep-campaigning", "grant-a-free-vote",
            "vote-for-an-unknown-server", "answer-an-old-leader", "send-heartbeats", "keep-leading",
            "follow-the-leader", "follow-an-unknown-leader", "acknowledge-all-entries", "announce-the-election",
            "begin-with-a-no-op", "back-off", "wait-after-a-heartbeat",
        ]
    }

    fn propose(&mut self, host: &mut Host<Self>, value: &str) {
        self.step(host, |process, raft| {
            let (command, effects) = (value.to_string(), process.effects.clone());
            process.request(value, async move {
                raft.client_write(command.clone()).await.map(|_| effects.push(Effect::Acknowledge(command)))
            });
        });
    }

    fn read(&mut self, host: &mut Host<Self>, name: &str) {
        self.step(host, |process, raft| {
            let (read, effects, store) = (name.to_string(), process.effects.clone(), process.store.clone());
            process.request(name, async move {
                let confirmed = raft.ensure_linearizable(ReadPolicy::ReadIndex).await;
                confirmed.map(|_| effects.push(Effect::Answer(read, store.memory().machine.entries.len())))
            });
        });
    }

    fn receive(&mut self, host: &mut Host<Self>, packet: Packet) {
        self.hold_transfers(!matches!(packet.message, Message::Transfer(..)));
        let is_vote_request = matches!(packet.message, Message::Vote(..) | Message::PreVote(..));
        let has_lease_ended = is_vote_request && !host.setup.ticks && !host.hears_leader;
        self.step(host, |process, raft| {
            let metrics = process.metrics();
            if has_lease_ended && metrics.vote.committed && !metrics.state.is_leader() {
                process.advance(LEASE_MS + 1);
            }
            process.spawn(Link { network: process.network.clone(), to: packet.from }.receive(raft, packet.message));
        });
    }

    fn unreachable(&mut self, host: &mut Host<Self>, peer: Id) {
        self.step(host, |process, _| process.network.disconnect(peer));
    }

    fn change(&mut self, host: &mut Host<Self>, member: Id, to: &str) {
        let is_voter = self.process().metrics().membership_config.voter_ids().any(|voter| voter == member);
        let change = match (to, is_voter) {
            ("voter", _) => ChangeMembers::AddVoters([(member, ())].into()),
            (_, true) => ChangeMembers::RemoveVoters([member].into()),
            ("learner", false) => ChangeMembers::AddNodes([(member, ())].into()),
            (_, false) => ChangeMembers::RemoveNodes([member].into()),
        };
        self.change_members(host, change, to == "learner");
    }

    fn change_voters(&mut self, host: &mut Host<Self>, add: &[Id], remove: &[Id]) {
        let add = ChangeMembers::AddVoters(add.iter().map(|id| (*id, ())).collect());
        let remove = ChangeMembers::RemoveVoters(remove.iter().copied().collect());
        self.change_members(host, ChangeMembers::Batch(vec![add, remove]), false);
    }

    fn transfer(&mut self, host: &mut Host<Self>, to: Id) {
        self.step(host, |process, raft| process.spawn(async move { raft.trigger().transfer_leader(to).await }));
    }

    fn compact(&mut self, host: &mut Host<Self>) {
        self.step(host, |process, raft| process.spawn(async move { raft.trigger().snapshot().await }));
        let (last, _) = position(self.process().metrics().snapshot);
        self.step(host, |process, raft| process.spawn(async move { raft.trigger().purge_log(last).await }));
    }

    fn store(&mut self, write: &Write) {
        let data: &Data = write.downcast_ref().unwrap();
        if data.version > self.disk.version {
            self.disk = data.clone();
        }
    }

    fn written(&mut self, host: &mut Host<Self>, write: Write) {
        let version = write.downcast::<Data>().unwrap().version;
        self.step(host, |process, _| process.store.memory().end_appends(version, || Ok(())));
    }

    fn failed(&mut self, host: &mut Host<Self>, writes: Vec<Write>) {
        self.process().store.memory().good_writes = writes.is_empty().then_some(host.setup.seed % 3);
        self.step(host, |process, _| process.store.memory().end_appends(u64::MAX, store::disk_error));
    }

    fn disk(&self) -> Disk {
        let term = self.disk.term();
        Disk { term, vote: self.votes.get(&term).copied(), log: self.disk.whole_log() }
    }

    fn state(&self) -> State {
        let metrics = self.process().metrics();
        let progress = metrics.replication.into_iter().flatten();
        let matched = progress.map(|(peer, matched)| (peer, position(matched).0));
        State {
            term: metrics.current_term,
            vote: self.votes.get(&metrics.current_term).copied(),
            role: role(metrics.state),
            commit: position(metrics.local_committed).0,
            last: self.log().len() as u64,
            matched: metrics.state.is_leader().then(|| matched.collect()),
            members: Some(members(metrics.membership_config.membership())),
        }
    }

    fn log(&self) -> Vec<kit::Entry> {
        self.process().store.memory().data.whole_log()
    }

    fn applied(&self) -> Vec<kit::Entry> {
        self.process().store.memory().machine.entries.clone()
    }

    fn describe(packet: &Packet) -> (u64, Body) {
        (packet.term, packet.body.clone())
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
