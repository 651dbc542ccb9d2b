//! The log and the state machine. Every write is durable at once.

use crate::{Entry, LogId, Snapshot, Types, Vote, position, traced_entries};
use futures_util::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, IOFlushed, LogState, RaftLogStorage, RaftStateMachine};
use openraft::type_config::alias::{SnapshotMetaOf, StoredMembershipOf};
use openraft::{EntryPayload, RaftLogReader, RaftSnapshotBuilder, StoredMembership};
use std::sync::{Arc, Mutex, MutexGuard};
use std::{io::Result, ops::RangeBounds};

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

#[derive(Default)]
pub struct Data {
    vote: Option<Vote>,
    committed: Option<LogId>,
    purged: Option<LogId>,
    pub entries: Vec<Entry>,
    snapshot: Option<Machine>,
    /// The only field that a crash loses.
    pub machine: Machine,
}

impl Data {
    /// Return the log, with the purged entries.
    pub fn whole_log(&self) -> Vec<kit::Entry> {
        let (purged, _) = position(self.purged);
        let saved = self.snapshot.as_ref().map_or(&[][..], |snapshot| &snapshot.entries);
        [&saved[..purged as usize], &traced_entries(&self.entries)].concat()
    }
}

#[derive(Clone, Default)]
pub struct Store(Arc<Mutex<Data>>);

impl Store {
    pub fn data(&self) -> MutexGuard<'_, Data> {
        self.0.lock().unwrap()
    }

    pub fn after_crash(&self) -> Self {
        let mut data = std::mem::take(&mut *self.data());
        data.machine = data.snapshot.clone().unwrap_or_default();
        Self(Arc::new(Mutex::new(data)))
    }
}

impl RaftLogReader<Types> for Store {
    async fn try_get_log_entries<R: RangeBounds<u64>>(&mut self, range: R) -> Result<Vec<Entry>> {
        Ok(self.data().entries.iter().filter(|entry| range.contains(&entry.log_id.index)).cloned().collect())
    }
    async fn read_vote(&mut self) -> Result<Option<Vote>> {
        Ok(self.data().vote)
    }
}

impl RaftLogStorage<Types> for Store {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<Types>> {
        let data = self.data();
        let last_log_id = data.entries.last().map(|entry| entry.log_id).or(data.purged);
        Ok(LogState { last_purged_log_id: data.purged, last_log_id })
    }
    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }
    async fn save_vote(&mut self, vote: &Vote) -> Result<()> {
        self.data().vote = Some(*vote);
        Ok(())
    }
    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<()> {
        self.data().committed = committed;
        Ok(())
    }
    async fn read_committed(&mut self) -> Result<Option<LogId>> {
        Ok(self.data().committed)
    }
    async fn append<I: IntoIterator<Item = Entry>>(&mut self, entries: I, callback: IOFlushed<Types>) -> Result<()> {
        self.data().entries.extend(entries);
        callback.io_completed(Ok(()));
        Ok(())
    }
    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<()> {
        self.data().entries.retain(|entry| last.is_some_and(|last| entry.log_id.index <= last.index));
        Ok(())
    }
    async fn purge(&mut self, last: LogId) -> Result<()> {
        self.data().purged = Some(last);
        self.data().entries.retain(|entry| entry.log_id.index > last.index);
        Ok(())
    }
}

impl RaftStateMachine<Types> for Store {
    type SnapshotData = Vec<kit::Entry>;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembershipOf<Types>)> {
        let applied = self.data().machine.meta.clone();
        Ok((applied.last_log_id, applied.last_membership))
    }
    async fn apply<S: Stream<Item = Result<EntryResponder<Types>>> + Unpin>(&mut self, mut entries: S) -> Result<()> {
        while let Some((entry, responder)) = entries.try_next().await? {
            let machine = &mut self.data().machine;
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
        self.data().snapshot = Some(machine.clone());
        self.data().machine = machine;
        Ok(())
    }
    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>> {
        Ok(self.data().snapshot.as_ref().map(Machine::to_snapshot))
    }
}

impl RaftSnapshotBuilder<Types> for Store {
    type SnapshotData = Vec<kit::Entry>;

    async fn build_snapshot(&mut self) -> Result<Snapshot> {
        let machine = self.data().machine.clone();
        Ok(self.data().snapshot.insert(machine).to_snapshot())
    }
}
