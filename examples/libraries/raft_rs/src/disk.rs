//! The disk, which survives a crash, and the storage in memory that the library reads.

use std::cell::RefCell;

use kit::Entry;
use raft::eraftpb::{self as pb, ConfState, HardState, Message, Snapshot};
use raft::storage::MemStorage;
use raft::{GetEntriesContext, RaftState, Storage, StorageError};

use crate::words;

/// The state machine is the list of the applied entries, and so is a snapshot.
#[derive(Clone, Debug, Default)]
pub struct Machine {
    pub entries: Vec<Entry>,
    pub members: ConfState,
}

impl Machine {
    pub fn restore(snapshot: &Snapshot) -> Self {
        let entries = serde_json::from_slice(&snapshot.data).unwrap();
        Machine { entries, members: snapshot.get_metadata().get_conf_state().clone() }
    }

    pub fn index(&self) -> u64 {
        self.entries.len() as u64
    }

    fn snapshot(&self) -> Snapshot {
        let mut snapshot = position_after(&self.entries);
        snapshot.data = serde_json::to_vec(&self.entries).unwrap().into();
        snapshot.mut_metadata().set_conf_state(self.members.clone());
        snapshot
    }
}

/// Return a snapshot that contains only the index and the term of the last entry.
fn position_after(entries: &[Entry]) -> Snapshot {
    let mut snapshot = Snapshot::default();
    snapshot.mut_metadata().index = entries.len() as u64;
    snapshot.mut_metadata().term = entries.last().map_or(0, |entry| entry.term);
    snapshot
}

/// The part of a Ready that must be written, and the messages that wait for the write.
pub struct Write {
    pub number: u64,
    pub snapshot: Option<Machine>,
    pub entries: Vec<pb::Entry>,
    pub hard_state: Option<HardState>,
    pub messages: Vec<Message>,
}

#[derive(Debug, Default)]
pub struct Disk {
    pub hard_state: HardState,
    /// The state machine after a restart. It contains at least the entries that compaction has removed.
    pub machine: Machine,
    entries: Vec<pb::Entry>,
}

impl Disk {
    pub fn new(first_members: &[u64]) -> Self {
        let machine = Machine { entries: Vec::new(), members: (first_members.to_vec(), []).into() };
        Disk { machine, ..Disk::default() }
    }

    pub fn store(&mut self, write: &Write) {
        if let Some(snapshot) = &write.snapshot {
            self.machine = snapshot.clone();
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

    /// The library hands out only written entries to apply, so no pending write is within the state machine.
    pub fn compact(&mut self, machine: &Machine, index: u64) {
        self.machine = machine.clone();
        self.entries.retain(|entry| entry.index > index);
    }

    fn compacted(&self) -> &[Entry] {
        let count = self.entries.first().map_or(self.machine.index(), |first| first.index - 1);
        &self.machine.entries[..count as usize]
    }

    pub fn load(&self) -> Cache {
        // The state machine may have been written before the commit index.
        let commit = self.hard_state.commit.max(self.machine.index());
        let hard_state = HardState { commit, ..self.hard_state.clone() };
        let mut cache = Cache { hard_state, machine: self.machine.clone(), ..Cache::default() };
        cache.replace_log(self.compacted().to_vec(), &self.entries);
        cache
    }

    pub fn described(&self) -> kit::Disk {
        let HardState { term, vote, .. } = self.hard_state;
        let log = self.compacted().iter().cloned().chain(self.entries.iter().map(words::entry)).collect();
        kit::Disk { term, vote: (vote != raft::INVALID_ID).then_some(vote), log }
    }
}

/// The storage that the library reads. It contains each write as soon as the write begins, as the library demands.
#[derive(Default)]
pub struct Cache {
    /// The hard state at the start, which is the only time that the library reads it.
    hard_state: HardState,
    pub log: MemStorage,
    /// The entries before the first entry of `log`.
    pub compacted: Vec<Entry>,
    /// As in TiKV, a snapshot for a follower is taken from the current state machine.
    pub machine: Machine,
    /// While this is not None, requests for applied entries wait here, as if they had to be read from the disk.
    pub fetches: RefCell<Option<Vec<GetEntriesContext>>>,
}

impl Cache {
    /// MemStorage forgets the term of the last compacted entry, unless that entry comes as a snapshot.
    pub fn replace_log(&mut self, compacted: Vec<Entry>, entries: &[pb::Entry]) {
        self.log = MemStorage::new();
        if !compacted.is_empty() {
            self.log.wl().apply_snapshot(position_after(&compacted)).unwrap();
        }
        self.log.wl().append(entries).unwrap();
        self.compacted = compacted;
    }

    pub fn entries_after(&self, index: u64) -> Vec<pb::Entry> {
        let last = self.log.last_index().unwrap();
        if index >= last {
            return Vec::new();
        }
        self.log.entries(index + 1, last + 1, None, GetEntriesContext::empty(false)).unwrap()
    }
}

impl Storage for Cache {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(RaftState::new(self.hard_state.clone(), self.machine.members.clone()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        context: GetEntriesContext,
    ) -> raft::Result<Vec<pb::Entry>> {
        match self.fetches.borrow_mut().as_mut() {
            Some(fetches) if context.can_async() && low <= self.machine.index() => {
                fetches.push(context);
                Err(StorageError::LogTemporarilyUnavailable.into())
            }
            _ => self.log.entries(low, high, max_size, context),
        }
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        self.log.term(index)
    }

    fn first_index(&self) -> raft::Result<u64> {
        self.log.first_index()
    }

    fn last_index(&self) -> raft::Result<u64> {
        self.log.last_index()
    }

    fn snapshot(&self, request_index: u64, _to: u64) -> raft::Result<Snapshot> {
        if self.machine.index() < request_index {
            return Err(StorageError::SnapshotTemporarilyUnavailable.into());
        }
        Ok(self.machine.snapshot())
    }
}
