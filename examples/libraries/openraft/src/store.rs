//! The log and the state machine. An append reaches the disk later, and the library waits for every other write.

use crate::process::{Effect, Effects};
use crate::{Entry, LogId, Snapshot, Types, Vote, position, traced_entries};
use futures_util::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, IOFlushed, LogState, RaftLogStorage, RaftStateMachine};
use openraft::type_config::alias::{SnapshotMetaOf, StoredMembershipOf};
use openraft::{EntryPayload, RaftLogReader, RaftSnapshotBuilder, StoredMembership};
use std::io::{Error, Result};
use std::ops::RangeBounds;
use std::sync::{Arc, Mutex, MutexGuard};

/// The state machine is the list of its entries, and so is a snapshot.
#[derive(Clone, Default)]
pub struct Machine {
    meta: SnapshotMetaOf<Types>,
    pub entries: Vec<kit::Entry>,
}

impl Machine {
    fn to_snapshot(&self) -> Snapshot {
        Snapshot { meta: self.meta.clone(), snapshot: self.entries.clone() }
    }
}

/// The contents of the disk after some write. A write is simply a copy of this.
#[derive(Clone, Default)]
pub struct Data {
    /// The number of writes so far.
    pub version: u64,
    pub entries: Vec<Entry>,
    vote: Option<Vote>,
    committed: Option<LogId>,
    purged: Option<LogId>,
    snapshot: Option<Arc<Machine>>,
}

impl Data {
    pub fn term(&self) -> u64 {
        self.vote.map_or(0, |vote| vote.leader_id.term)
    }

    /// Return the log, with the purged entries.
    pub fn whole_log(&self) -> Vec<kit::Entry> {
        let (purged, _) = position(self.purged);
        let saved = self.snapshot.as_ref().map_or(&[][..], |snapshot| &snapshot.entries);
        [&saved[..purged as usize], &traced_entries(&self.entries)].concat()
    }
}

#[derive(Default)]
pub struct Memory {
    pub data: Data,
    pub machine: Machine,
    /// The number of blocking writes that will succeed before one fails.
    pub good_writes: Option<u64>,
    pub has_ended_appends: bool,
    /// An application may save only its state machine. Then a restart leaves it without a snapshot.
    pub has_lost_snapshot: bool,
    /// The library recommends saving the commit index, but its trait's default method does nothing.
    pub saves_committed: bool,
    /// The callbacks of the pending appends, with their versions.
    unflushed: Vec<(u64, IOFlushed<Types>)>,
}

impl Memory {
    /// Tell the library the result of its appends up to a version.
    pub fn end_appends(&mut self, last: u64, result: impl Fn() -> Result<()>) {
        let count = self.unflushed.partition_point(|(version, _)| *version <= last);
        self.has_ended_appends |= count > 0;
        self.unflushed.drain(..count).for_each(|(_, callback)| callback.io_completed(result()));
    }
}

#[derive(Clone)]
pub struct Store {
    memory: Arc<Mutex<Memory>>,
    effects: Effects,
}

pub fn disk_error() -> Result<()> {
    Err(Error::other("simulated disk error"))
}

impl Store {
    pub fn open(data: Data, effects: Effects) -> Self {
        let machine = data.snapshot.as_deref().cloned().unwrap_or_default();
        Self { memory: Arc::new(Mutex::new(Memory { data, machine, ..Memory::default() })), effects }
    }

    pub fn memory(&self) -> MutexGuard<'_, Memory> {
        self.memory.lock().unwrap()
    }

    fn save_snapshot(&self, machine: &Machine) -> Result<()> {
        self.save(|data| data.snapshot = Some(machine.clone().into()))?;
        self.memory().has_lost_snapshot = false;
        Ok(())
    }

    /// Make a blocking write. The library demands that writes are ordered, so this also flushes the pending appends.
    fn save(&self, change: impl FnOnce(&mut Data)) -> Result<()> {
        let mut memory = self.memory();
        match memory.good_writes.take() {
            Some(0) => return disk_error(),
            left => memory.good_writes = left.map(|left| left - 1),
        }
        change(&mut memory.data);
        memory.data.version += 1;
        self.effects.push(Effect::Save(memory.data.clone()));
        memory.end_appends(u64::MAX, || Ok(()));
        Ok(())
    }
}

impl RaftLogReader<Types> for Store {
    async fn try_get_log_entries<R: RangeBounds<u64>>(&mut self, range: R) -> Result<Vec<Entry>> {
        Ok(self.memory().data.entries.iter().filter(|entry| range.contains(&entry.log_id.index)).cloned().collect())
    }
    async fn read_vote(&mut self) -> Result<Option<Vote>> {
        Ok(self.memory().data.vote)
    }
}

impl RaftLogStorage<Types> for Store {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<Types>> {
        let data = &self.memory().data;
        let last_log_id = data.entries.last().map(|entry| entry.log_id).or(data.purged);
        Ok(LogState { last_purged_log_id: data.purged, last_log_id })
    }
    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }
    async fn save_vote(&mut self, vote: &Vote) -> Result<()> {
        self.save(|data| data.vote = Some(*vote))
    }
    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<()> {
        if !self.memory().saves_committed {
            return Ok(());
        }
        self.save(|data| data.committed = committed)
    }
    async fn read_committed(&mut self) -> Result<Option<LogId>> {
        Ok(self.memory().data.committed)
    }
    async fn append<I: IntoIterator<Item = Entry>>(&mut self, entries: I, callback: IOFlushed<Types>) -> Result<()> {
        let Memory { data, unflushed, .. } = &mut *self.memory();
        data.entries.extend(entries);
        data.version += 1;
        unflushed.push((data.version, callback));
        self.effects.push(Effect::Append(data.clone()));
        Ok(())
    }
    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<()> {
        self.save(|data| data.entries.retain(|entry| last.is_some_and(|last| entry.log_id.index <= last.index)))
    }
    async fn purge(&mut self, last: LogId) -> Result<()> {
        self.save(|data| {
            data.purged = Some(last);
            data.entries.retain(|entry| entry.log_id.index > last.index);
        })
    }
}

impl RaftStateMachine<Types> for Store {
    type SnapshotData = Vec<kit::Entry>;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembershipOf<Types>)> {
        let applied = self.memory().machine.meta.clone();
        Ok((applied.last_log_id, applied.last_membership))
    }
    async fn apply<S: Stream<Item = Result<EntryResponder<Types>>> + Unpin>(&mut self, mut entries: S) -> Result<()> {
        while let Some((entry, responder)) = entries.try_next().await? {
            let machine = &mut self.memory().machine;
            machine.entries.extend(traced_entries(std::slice::from_ref(&entry)));
            machine.meta.last_log_id = Some(entry.log_id);
            if let EntryPayload::Membership(members) = entry.payload {
                machine.meta.last_membership = StoredMembership::new(Some(entry.log_id), members);
            }
            if let Some(responder) = responder {
                responder.send(());
            }
        }
        Ok(())
    }
    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }
    async fn install_snapshot(&mut self, meta: &SnapshotMetaOf<Types>, entries: Vec<kit::Entry>) -> Result<()> {
        let machine = Machine { meta: meta.clone(), entries };
        self.save_snapshot(&machine)?;
        self.memory().machine = machine;
        Ok(())
    }
    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>> {
        let memory = self.memory();
        Ok(memory.data.snapshot.as_deref().filter(|_| !memory.has_lost_snapshot).map(Machine::to_snapshot))
    }
}

impl RaftSnapshotBuilder<Types> for Store {
    type SnapshotData = Vec<kit::Entry>;

    async fn build_snapshot(&mut self) -> Result<Snapshot> {
        let machine = self.memory().machine.clone();
        self.save_snapshot(&machine)?;
        Ok(machine.to_snapshot())
    }
}
