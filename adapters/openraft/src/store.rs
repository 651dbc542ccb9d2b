//! The log and the state machine. Every write is durable at once.

use crate::{Entry, LogId, Snapshot, Types, Vote};
use futures_util::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, IOFlushed, LogState, RaftLogStorage, RaftStateMachine};
use openraft::type_config::alias::{SnapshotMetaOf, StoredMembershipOf};
use openraft::{EntryPayload, RaftLogReader, RaftSnapshotBuilder, StoredMembership};
use std::sync::{Arc, Mutex, MutexGuard};
use std::{io::Result, ops::RangeBounds};

#[derive(Default)]
pub struct Data {
    vote: Option<Vote>,
    committed: Option<LogId>,
    pub purged: Option<LogId>,
    pub entries: Vec<Entry>,
    snapshot: Option<SnapshotMetaOf<Types>>,
    /// The state machine: the only field that a crash loses.
    applied: SnapshotMetaOf<Types>,
}

#[derive(Clone, Default)]
pub struct Store(Arc<Mutex<Data>>);

impl Store {
    pub fn data(&self) -> MutexGuard<'_, Data> {
        self.0.lock().unwrap()
    }

    pub fn after_crash(&self) -> Self {
        let mut data = std::mem::take(&mut *self.data());
        data.applied = data.snapshot.clone().unwrap_or_default();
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
    type SnapshotData = ();
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembershipOf<Types>)> {
        let applied = self.data().applied.clone();
        Ok((applied.last_log_id, applied.last_membership))
    }
    async fn apply<S: Stream<Item = Result<EntryResponder<Types>>> + Unpin>(&mut self, mut entries: S) -> Result<()> {
        while let Some((entry, responder)) = entries.try_next().await? {
            self.data().applied.last_log_id = Some(entry.log_id);
            if let EntryPayload::Membership(members) = entry.payload {
                self.data().applied.last_membership = StoredMembership::new(Some(entry.log_id), members);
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
    async fn install_snapshot(&mut self, meta: &SnapshotMetaOf<Types>, _: ()) -> Result<()> {
        self.data().applied = meta.clone();
        self.data().snapshot = Some(meta.clone());
        Ok(())
    }
    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>> {
        Ok(self.data().snapshot.clone().map(|meta| Snapshot { meta, snapshot: () }))
    }
}

impl RaftSnapshotBuilder<Types> for Store {
    type SnapshotData = ();

    async fn build_snapshot(&mut self) -> Result<Snapshot> {
        let meta = self.data().applied.clone();
        self.data().snapshot = Some(meta.clone());
        Ok(Snapshot { meta, snapshot: () })
    }
}
