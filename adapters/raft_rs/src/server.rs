//! One server: the library's RawNode, its disk and its state machine.

use std::collections::BTreeMap;
use std::fmt;

use kit::{Body, Entry, Host, Id, Server, Setup, State};
use protobuf::Message as _;
use raft::eraftpb::{self as pb, ConfChange, ConfChangeType, EntryType, Message, MessageType};
use raft::storage::MemStorage;
use raft::{
    Config, GetEntriesContext, Inflights, Progress, ProgressState, RawNode, SnapshotStatus, StateRole, Storage,
};
use slog::{o, Discard, Logger};

use crate::disk::{Disk, Write};
use crate::words;

/// A leader sends heartbeats in each tick.
const ELECTION_TICKS: usize = 3;

#[derive(Clone, Copy)]
pub struct Options {
    pub pre_vote: bool,
    pub check_quorum: bool,
    /// Send at most one entry in a message.
    pub small_messages: bool,
    /// The library leaves this to the application.
    pub step_down_on_removal: bool,
    /// Go on with the next Ready while the last ones are being written.
    pub async_ready: bool,
}

pub struct Adapter {
    options: Options,
    disk: Disk,
    /// The storage that the node reads. It has each write as soon as that begins, as the library demands.
    cache: MemStorage,
    /// The entries before those of the cache.
    compacted: Vec<Entry>,
    /// The state machine is the list of its entries, and so is a snapshot.
    machine: Vec<Entry>,
    node: Option<RawNode<MemStorage>>,
    /// Confirmed, and waiting until this index is applied.
    reads: BTreeMap<String, u64>,
}

/// The library's types show too little, so this lists their fields. It leaves out the constants, and the election
/// timer: the inputs that read it set it first.
impl fmt::Debug for Adapter {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        let mut out = formatter.debug_struct("Adapter");
        out.field("disk", &self.disk).field("machine", &self.machine).field("reads", &self.reads);
        if let Some(raft) = self.node.as_ref().map(|node| &node.raft) {
            let log = &raft.raft_log;
            out.field("term", &raft.term).field("vote", &raft.vote).field("state", &raft.state);
            out.field("leader_id", &raft.leader_id).field("lead_transferee", &raft.lead_transferee);
            out.field("pending_conf_index", &raft.pending_conf_index).field("promotable", &raft.promotable());
            out.field("pending_request_snapshot", &raft.pending_request_snapshot).field("read_only", &raft.read_only);
            out.field("committed", &log.committed).field("persisted", &log.persisted).field("applied", &log.applied);
            out.field("offset", &log.unstable.offset).field("heartbeat_elapsed", &raft.heartbeat_elapsed());
            let progress = raft.prs().iter().map(|(id, progress)| (id, essence(progress)));
            out.field("progress", &BTreeMap::from_iter(progress)).field("votes", raft.prs().votes());
            out.field("conf", raft.prs().conf());
        }
        out.finish()
    }
}

/// Return a progress without its ring buffer, whose free slots would multiply the states, and the indexes in flight.
fn essence(progress: &Progress) -> (Progress, Vec<u64>) {
    let mut rest = progress.clone();
    let mut ring = std::mem::replace(&mut rest.ins, Inflights::new(0));
    let mut indexes = Vec::new();
    for index in 0.. {
        let before = ring.count();
        if before == 0 {
            break;
        }
        ring.free_to(index); // the buffer is private
        indexes.extend(std::iter::repeat(index).take(before - ring.count()));
    }
    (rest, indexes)
}

impl Adapter {
    pub fn new(setup: &Setup, options: Options) -> Self {
        let (disk, cache) = (Disk::new(&setup.first_members), MemStorage::new());
        Adapter { options, disk, cache, compacted: Vec::new(), machine: Vec::new(), node: None, reads: BTreeMap::new() }
    }

    fn node(&mut self) -> &mut RawNode<MemStorage> {
        self.node.as_mut().expect("a crashed server gets only restart")
    }

    fn is_leader(&mut self) -> bool {
        self.node().raft.state == StateRole::Leader
    }

    fn cached_entries(&self) -> Vec<pb::Entry> {
        let (first, last) = (self.cache.first_index().unwrap(), self.cache.last_index().unwrap());
        if first > last {
            return Vec::new();
        }
        self.cache.entries(first, last + 1, None, GetEntriesContext::empty(false)).unwrap()
    }

    /// Tick once, after this much of the election timeout. The library draws its length; here it is the shortest.
    fn tick_after(&mut self, elapsed: usize) {
        let node = self.node();
        node.raft.election_elapsed = elapsed;
        node.raft.set_randomized_election_timeout(ELECTION_TICKS);
        node.tick();
    }

    /// Do what the library's Ready asks for. Only a leader's messages may leave before the write.
    fn work(&mut self, host: &mut Host<Self>) {
        let mut sent = Vec::new();
        while self.node().has_ready() {
            let mut ready = self.node().ready();
            let mut write = Write::of(&mut ready);
            if let Some(snapshot) = &write.snapshot {
                self.compacted = words::entries_in(snapshot);
                self.cache.wl().apply_snapshot(snapshot.clone()).unwrap();
            }
            self.cache.wl().append(&write.entries).unwrap();
            for read in ready.take_read_states() {
                self.reads.insert(String::from_utf8(read.request_ctx).unwrap(), read.index);
            }
            sent.extend(ready.take_messages());
            if self.options.async_ready {
                self.apply(ready.take_committed_entries());
                self.node().advance_append_async(ready);
                host.write(write);
            } else {
                self.disk.store(&write);
                self.restore(&write);
                sent.append(&mut write.messages);
                self.apply(ready.take_committed_entries());
                let mut light = self.node().advance_append(ready);
                self.disk.commit(light.commit_index().unwrap_or_default());
                sent.extend(light.take_messages());
                self.apply(light.take_committed_entries());
            }
            self.report_applied();
        }
        let applied = self.machine.len();
        self.reads.retain(|name, &mut index| {
            let is_waiting = index > applied as u64;
            if !is_waiting {
                host.answer(name, applied);
            }
            is_waiting
        });
        self.send(host, sent);
    }

    fn send(&self, host: &mut Host<Self>, mut messages: Vec<Message>) {
        messages.sort_by_key(|message| message.to); // the library iterates over a hash table
        for mut message in messages {
            if message.get_msg_type() == MessageType::MsgSnapshot {
                *message.mut_snapshot() = self.snapshot_at(message.get_snapshot().get_metadata().index, &host.setup);
            }
            host.send(message.to, message);
        }
    }

    /// The library lets a snapshot count as applied only when it is written.
    fn restore(&mut self, write: &Write) {
        if let Some(snapshot) = &write.snapshot {
            self.machine = words::entries_in(snapshot);
        }
    }

    /// This index is also that of the snapshots which the cache makes for followers.
    fn report_applied(&mut self) {
        let applied = self.machine.len() as u64;
        if applied >= self.compacted.len() as u64 {
            self.cache.wl().mut_hard_state().set_commit(applied);
            self.node().advance_apply_to(applied);
        }
    }

    fn apply(&mut self, entries: Vec<pb::Entry>) {
        for entry in entries {
            self.machine.push(words::entry(&entry));
            if entry.get_entry_type() == EntryType::EntryConfChange {
                self.node().apply_conf_change(&ConfChange::parse_from_bytes(&entry.data).unwrap()).unwrap();
            }
        }
        if self.options.step_down_on_removal && self.is_leader() && !self.node().raft.promotable() {
            let raft = &mut self.node().raft;
            raft.become_follower(raft.term, raft::INVALID_ID);
        }
    }

    /// MemStorage makes a snapshot without data.
    fn snapshot_at(&self, index: u64, setup: &Setup) -> pb::Snapshot {
        words::snapshot_of(&self.log()[..index as usize], &setup.first_members)
    }
}

// In these inputs, an error of the library is a refusal, which is allowed.
impl Server for Adapter {
    type Message = Message;

    fn start(&mut self, host: &mut Host<Self>) {
        let is_small = self.options.small_messages || host.setup.batch == Some(1);
        self.cache = self.disk.cache();
        self.compacted = self.disk.compacted();
        self.machine = self.compacted.clone();
        let config = Config {
            id: host.setup.id,
            applied: self.machine.len() as u64,
            heartbeat_tick: 1,
            election_tick: ELECTION_TICKS,
            max_size_per_msg: if is_small { 0 } else { 1 << 20 },
            pre_vote: self.options.pre_vote || host.setup.pre_vote,
            check_quorum: self.options.check_quorum,
            ..Default::default()
        };
        self.node = Some(RawNode::new(&config, self.cache.clone(), &Logger::root(Discard, o!())).unwrap());
        self.work(host);
    }

    fn crash(&mut self) {
        self.node = None;
        self.machine.clear();
        self.reads.clear();
    }

    /// This also makes a leader give up a transfer. With CheckQuorum, it steps down if no quorum has answered.
    fn timeout(&mut self, host: &mut Host<Self>) {
        if !self.is_leader() || self.node().raft.lead_transferee.is_some() {
            self.tick_after(ELECTION_TICKS);
            self.work(host);
        }
    }

    fn heartbeat(&mut self, host: &mut Host<Self>) {
        if !self.is_leader() {
            return;
        }
        let peers = self.node().raft.prs().iter();
        let awaiting = peers.filter(|(_, progress)| progress.state == ProgressState::Snapshot);
        for id in awaiting.map(|(&id, _)| id).collect::<Vec<_>>() {
            self.node().report_snapshot(id, SnapshotStatus::Failure); // a transport reports this after a timeout
        }
        self.tick_after(0);
        self.work(host);
    }

    /// Two election timeouts pass: the first one forgets who has answered.
    fn check_quorum(&mut self, host: &mut Host<Self>) {
        for _ in 0..2 {
            if self.is_leader() {
                self.tick_after(ELECTION_TICKS);
            }
        }
        self.work(host);
    }

    fn propose(&mut self, host: &mut Host<Self>, value: &str) {
        let _ = self.node().propose(Vec::new(), value.into());
        self.work(host);
    }

    fn receive(&mut self, host: &mut Host<Self>, message: Message) {
        self.node().raft.election_elapsed = if host.hears_leader { 0 } else { ELECTION_TICKS };
        let _ = self.node().step(message);
        self.work(host);
    }

    fn read(&mut self, host: &mut Host<Self>, name: &str) {
        self.node().read_index(name.into());
        self.work(host);
    }

    fn transfer(&mut self, host: &mut Host<Self>, to: Id) {
        self.node().transfer_leader(to);
        self.work(host);
    }

    /// The context of the entry gets the new members. They are right if the change is appended: the library drops it
    /// unless all earlier ones are applied.
    fn change(&mut self, host: &mut Host<Self>, member: Id, to: &str) {
        let mut members = self.state().members.unwrap();
        members.voters.remove(&member);
        members.learners.remove(&member);
        let (change_type, joined) = match to {
            "voter" => (ConfChangeType::AddNode, Some(&mut members.voters)),
            "learner" => (ConfChangeType::AddLearnerNode, Some(&mut members.learners)),
            _ => (ConfChangeType::RemoveNode, None),
        };
        joined.map(|servers| servers.insert(member));
        if self.is_leader() && !members.voters.is_empty() {
            let change = ConfChange { change_type, node_id: member, ..Default::default() };
            let _ = self.node().propose_conf_change(serde_json::to_vec(&members).unwrap(), change);
            self.work(host);
        }
    }

    /// MemStorage forgets the term of the last compacted entry, unless it comes as a snapshot.
    fn compact(&mut self, host: &mut Host<Self>) {
        if self.machine.len() > self.compacted.len() {
            let snapshot = self.snapshot_at(self.machine.len() as u64, &host.setup);
            let rest = self.cached_entries().split_off(self.machine.len() - self.compacted.len());
            self.cache.wl().apply_snapshot(snapshot.clone()).unwrap();
            self.cache.wl().append(&rest).unwrap();
            self.compacted = self.machine.clone();
            self.disk.compact(snapshot);
        }
    }

    fn store(&mut self, write: &kit::Write) {
        self.disk.store(write.downcast_ref().unwrap());
    }

    fn written(&mut self, host: &mut Host<Self>, write: kit::Write) {
        let write: Write = *write.downcast().unwrap();
        self.restore(&write);
        self.node().on_persist_ready(write.number);
        self.report_applied();
        self.send(host, write.messages);
        self.work(host);
    }

    fn disk(&self) -> kit::Disk {
        self.disk.described()
    }

    fn state(&self) -> State {
        let raft = &self.node.as_ref().unwrap().raft;
        let others = raft.prs().iter().filter(|(&id, _)| id != raft.id);
        State {
            term: raft.term,
            vote: (raft.vote != raft::INVALID_ID).then_some(raft.vote),
            role: words::role(raft.state),
            commit: raft.raft_log.committed,
            last: raft.raft_log.last_index(),
            matched: (raft.state == StateRole::Leader).then(|| others.map(|(&id, one)| (id, one.matched)).collect()),
            members: Some(words::members(&raft.prs().conf().to_conf_state())),
        }
    }

    fn log(&self) -> Vec<Entry> {
        self.compacted.iter().cloned().chain(self.cached_entries().iter().map(words::entry)).collect()
    }

    fn applied(&self) -> Vec<Entry> {
        self.machine.clone()
    }

    fn describe(message: &Message) -> (u64, Body) {
        (message.term, words::body(message))
    }
}
