//! A tiny Raft (Figure 2 of the paper). Replace it with your library.

use std::collections::BTreeSet;

#[derive(Clone, Debug, PartialEq)]
pub struct Entry {
    pub term: u64,
    pub data: String,
}

/// The state that survives a crash. Servers count from 1.
#[derive(Clone, Debug, Default)]
pub struct Durable {
    pub term: u64,
    pub vote: Option<usize>,
    pub log: Vec<Entry>,
}

#[derive(Clone, Debug)]
pub enum Body {
    RequestVote { last_index: usize, last_term: u64 },
    RequestVoteResponse { granted: bool },
    AppendEntries { prev_index: usize, prev_term: u64, entries: Vec<Entry>, commit: usize },
    AppendEntriesResponse { success: bool, index: usize },
}

#[derive(Clone, Debug)]
pub struct Message {
    pub from: usize,
    pub to: usize,
    pub term: u64,
    pub body: Body,
}

/// Work for the application, to be done in order. `Save` includes the fsync.
#[derive(Debug)]
pub enum Effect {
    Save(Durable),
    Send(Message),
    /// Tell a client that its write is committed.
    Acknowledge(String),
}

#[derive(Debug, Default, PartialEq)]
pub enum Role {
    #[default]
    Follower,
    Candidate,
    Leader,
}

#[derive(Debug, Default)]
pub struct Raft {
    pub state: Durable,
    pub role: Role,
    pub commit: usize,
    pub effects: Vec<Effect>,
    id: usize,
    size: usize,
    /// The most entries in a message.
    batch: Option<usize>,
    votes: BTreeSet<usize>,
    next: Vec<usize>,
    matched: Vec<usize>,
}

impl Raft {
    pub fn new(id: usize, size: usize, batch: Option<usize>, state: Durable) -> Self {
        Raft { id, size, batch, state, ..Raft::default() }
    }

    pub fn timeout(&mut self) {
        if self.role == Role::Leader {
            return;
        }
        self.role = Role::Candidate;
        self.state.term += 1;
        self.state.vote = Some(self.id);
        self.save();
        for to in self.peers() {
            self.send(to, Body::RequestVote { last_index: self.last(), last_term: self.term_at(self.last()) });
        }
        self.votes.clear();
        self.count_vote(self.id);
    }

    pub fn heartbeat(&mut self) {
        if self.role == Role::Leader {
            for to in self.peers() {
                self.send_entries(to);
            }
        }
    }

    /// Append a write, and return whether it was accepted. Only a leader accepts writes.
    pub fn propose(&mut self, data: &str) -> bool {
        if self.role != Role::Leader {
            return false;
        }
        self.state.log.push(Entry { term: self.state.term, data: data.into() });
        self.save();
        self.count_match(self.id, self.last());
        self.heartbeat();
        true
    }

    pub fn receive(&mut self, Message { from, term, body, .. }: Message) {
        if term > self.state.term {
            (self.role, self.state.term, self.state.vote) = (Role::Follower, term, None);
            self.save();
        }
        let is_current = term == self.state.term;
        match body {
            Body::RequestVote { last_index, last_term } => {
                let up_to_date = (last_term, last_index) >= (self.term_at(self.last()), self.last());
                let granted = is_current && up_to_date && self.state.vote.unwrap_or(from) == from;
                if granted {
                    self.state.vote = Some(from);
                    self.save();
                }
                self.send(from, Body::RequestVoteResponse { granted });
            }
            Body::AppendEntries { prev_index, prev_term, entries, commit } => {
                if is_current {
                    self.role = Role::Follower;
                }
                let success = is_current && prev_index <= self.last() && self.term_at(prev_index) == prev_term;
                let index = if success { self.append(prev_index, entries, commit) } else { self.commit };
                self.send(from, Body::AppendEntriesResponse { success, index });
            }
            Body::RequestVoteResponse { granted: true } if is_current && self.role == Role::Candidate => {
                self.count_vote(from)
            }
            Body::AppendEntriesResponse { success, index } if is_current && self.role == Role::Leader => {
                if success {
                    self.count_match(from, index);
                } else if index + 1 < self.next[from] {
                    self.next[from] = index + 1;
                    self.send_entries(from);
                }
            }
            _ => {}
        }
    }

    /// Store the entries after `index`; return the index of the last one.
    fn append(&mut self, mut index: usize, entries: Vec<Entry>, commit: usize) -> usize {
        for entry in entries {
            index += 1;
            if index > self.last() || self.term_at(index) != entry.term {
                self.state.log.truncate(index - 1);
                self.state.log.push(entry);
            }
        }
        self.save();
        self.commit = self.commit.max(commit.min(index));
        index
    }

    fn count_vote(&mut self, voter: usize) {
        self.votes.insert(voter);
        if self.votes.len() > self.size / 2 {
            self.role = Role::Leader;
            self.next = vec![self.last() + 1; self.size + 1];
            self.matched = vec![0; self.size + 1];
            self.heartbeat();
        }
    }

    fn count_match(&mut self, id: usize, index: usize) {
        self.matched[id] = self.matched[id].max(index);
        self.next[id] = self.matched[id] + 1;
        for index in self.commit + 1..=index {
            let copies = self.matched.iter().filter(|&&matched| matched >= index).count();
            if copies > self.size / 2 && self.term_at(index) == self.state.term {
                self.commit = index;
                self.effects.push(Effect::Acknowledge(self.state.log[index - 1].data.clone()));
            }
        }
    }

    fn send_entries(&mut self, to: usize) {
        let prev_index = self.next[to] - 1;
        let prev_term = self.term_at(prev_index);
        let entries = self.state.log[prev_index..].iter().take(self.batch.unwrap_or(usize::MAX)).cloned().collect();
        self.send(to, Body::AppendEntries { prev_index, prev_term, entries, commit: self.commit });
    }

    fn send(&mut self, to: usize, body: Body) {
        self.effects.push(Effect::Send(Message { from: self.id, to, term: self.state.term, body }));
    }

    fn save(&mut self) {
        self.effects.push(Effect::Save(self.state.clone()));
    }

    fn peers(&self) -> Vec<usize> {
        (1..=self.size).filter(|&id| id != self.id).collect()
    }

    fn last(&self) -> usize {
        self.state.log.len()
    }

    fn term_at(&self, index: usize) -> u64 {
        self.state.log[..index].last().map_or(0, |entry| entry.term)
    }
}
