//! Membership changes for libraries whose entries store a difference, such as "add 4", instead of the new members.
//!
//! The protocol needs the whole configuration after each change, so the kit computes it from the log.

use std::collections::HashMap;

use serde::{Deserialize, Serialize};

use crate::{Entry, Id, Members};

/// What a membership change turns a server into.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum Membership {
    Voter,
    Learner,
    Removed,
}

/// The difference between a configuration and the previous configuration in the log.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Change {
    /// A change without joint consensus.
    Simple(Vec<(Id, Membership)>),
    /// The previous voters become the outgoing voters. A demoted server is both an outgoing voter and a learner.
    EnterJoint(Vec<(Id, Membership)>),
    /// The entry that ends joint consensus, which is empty in many libraries.
    LeaveJoint,
}

impl Members {
    /// Return the configuration after a change, or None if the change is void because it would leave no voter.
    pub fn after(&self, change: &Change) -> Option<Members> {
        let (outgoing, servers) = match change {
            Change::Simple(servers) => (self.outgoing.clone(), &servers[..]),
            Change::EnterJoint(servers) => (self.voters.clone(), &servers[..]),
            Change::LeaveJoint => Default::default(),
        };
        let mut members = Members { outgoing, ..self.clone() };
        for &(id, membership) in servers {
            members.voters.remove(&id);
            members.learners.remove(&id);
            match membership {
                Membership::Voter => _ = members.voters.insert(id),
                Membership::Learner => _ = members.learners.insert(id),
                Membership::Removed => {}
            }
        }
        (!members.voters.is_empty()).then_some(members)
    }
}

/// The configurations that the changes in one server's log have produced.
pub(crate) struct Configurations {
    initial: Members,
    /// Keyed by index and term. Overwritten entries stay, because a delayed message may still contain them.
    computed: HashMap<(u64, u64), Option<Members>>,
}

impl Configurations {
    pub fn new(voters: &[Id]) -> Self {
        let initial = Members { voters: voters.iter().copied().collect(), ..Members::default() };
        Configurations { initial, computed: HashMap::new() }
    }

    /// Fill in the members of each change in a log that starts at index 1.
    pub fn resolve_log(&mut self, log: &mut [Entry]) {
        let mut current = &self.initial;
        for (index, entry) in (1..).zip(log) {
            if let Some(change) = &entry.change {
                entry.members = current.after(change);
                self.computed.insert((index, entry.term), entry.members.clone());
            }
            current = entry.members.as_ref().unwrap_or(current);
        }
    }

    /// Fill in the members of each change in an AppendEntries that the server sends.
    pub fn resolve_sent(&self, prev_index: u64, entries: &mut [Entry]) {
        for (index, entry) in (prev_index + 1..).zip(entries).filter(|(_, entry)| entry.change.is_some()) {
            entry.members = self.computed.get(&(index, entry.term)).cloned().flatten();
        }
    }
}
