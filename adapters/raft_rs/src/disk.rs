//! What survives a crash, and the writes that change it.

use kit::Entry;
use raft::eraftpb::{self as pb, HardState, Message, Snapshot};
use raft::storage::MemStorage;
use raft::Ready;

use crate::words;

/// The part of a Ready that must be written, and the messages that wait for that.
pub struct Write {
    pub number: u64,
    pub snapshot: Option<Snapshot>,
    pub entries: Vec<pb::Entry>,
    hard_state: Option<HardState>,
    pub messages: Vec<Message>,
}

impl Write {
    pub fn of(ready: &mut Ready) -> Self {
        Write {
            number: ready.number(),
            snapshot: Some(ready.snapshot().clone()).filter(|snapshot| !snapshot.is_empty()),
            entries: ready.entries().clone(),
            hard_state: ready.hs().cloned(),
            messages: ready.take_persisted_messages(),
        }
    }
}

#[derive(Debug)]
pub struct Disk {
    hard_state: HardState,
    /// At first it is empty, and has the first members.
    snapshot: Snapshot,
    entries: Vec<pb::Entry>,
}

impl Disk {
    pub fn new(first_members: &[u64]) -> Self {
        Disk { hard_state: HardState::default(), snapshot: words::snapshot_of(&[], first_members), entries: Vec::new() }
    }

    pub fn store(&mut self, write: &Write) {
        if let Some(snapshot) = &write.snapshot {
            self.snapshot = snapshot.clone();
            self.entries.clear();
        }
        if let Some(first) = write.entries.first() {
            self.entries.retain(|entry| entry.index < first.index);
            self.entries.extend_from_slice(&write.entries);
        }
        if let Some(hard_state) = &write.hard_state {
            self.hard_state = hard_state.clone();
        }
    }

    pub fn commit(&mut self, index: u64) {
        self.hard_state.commit = self.hard_state.commit.max(index);
    }

    /// The library hands out only written entries to apply, so no pending write is within such a snapshot.
    pub fn compact(&mut self, snapshot: Snapshot) {
        self.entries.retain(|entry| entry.index > snapshot.get_metadata().index);
        self.snapshot = snapshot;
    }

    pub fn compacted(&self) -> Vec<Entry> {
        words::entries_in(&self.snapshot)
    }

    /// Return a storage with the content of the disk.
    pub fn cache(&self) -> MemStorage {
        let metadata = self.snapshot.get_metadata();
        let cache = MemStorage::new_with_conf_state(metadata.get_conf_state().clone());
        if metadata.index > 0 {
            cache.wl().apply_snapshot(self.snapshot.clone()).unwrap();
        }
        cache.wl().append(&self.entries).unwrap();
        // The write of a commit index may come after its snapshot.
        let commit = self.hard_state.commit.max(metadata.index);
        cache.wl().set_hardstate(HardState { commit, ..self.hard_state.clone() });
        cache
    }

    pub fn described(&self) -> kit::Disk {
        let HardState { term, vote, .. } = self.hard_state;
        let log = self.compacted().into_iter().chain(self.entries.iter().map(words::entry)).collect();
        kit::Disk { term, vote: (vote != raft::INVALID_ID).then_some(vote), log }
    }
}
