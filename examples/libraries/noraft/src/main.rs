//! noraft. `--all-votes` also shows votes for an elected leader.

use kit::{Body, Entry, Host, Id, Library, Members, ObservedVote, Server, Setup, State, has_option};
use noraft::{Action, ClusterConfig, Log, LogEntries, LogEntry, LogPosition, Message, Node, NodeId, Role, Term};
use std::collections::{BTreeMap, BTreeSet};

fn main() {
    let library = Library {
        ignored_fields: vec!["Node.metrics"],
        configuration_from: "appended",
        ..Library::new("noraft 0.7.1", &["run", "change", "learners", "compact"])
    };
    kit::serve(library, Noraft::new);
}

#[derive(Clone, Debug)]
enum Packet {
    /// The description has the data of the commands. That of a reply depends on the state of its sender.
    Message(Message, Body),
    Snapshot(Term, Snapshot),
}

#[derive(Clone, Debug)]
struct Snapshot {
    last: LogPosition,
    config: ClusterConfig,
    entries: Vec<Entry>,
}

#[derive(Debug)]
struct Disk {
    term: Term,
    vote: Option<NodeId>,
    log: Log,
    /// The data of the commands in the log. The library leaves it to its user.
    commands: BTreeMap<LogPosition, String>,
    /// The entries that the snapshot has replaced.
    compacted: Vec<Entry>,
}

#[derive(Debug)]
struct Noraft {
    node: Node,
    disk: Disk,
    /// The library also stores the leader in its vote.
    vote: ObservedVote,
    /// The leaders from which it has received entries in its current term.
    leaders: BTreeSet<(Term, NodeId)>,
}

impl Server for Noraft {
    type Message = Packet;

    fn start(&mut self, host: &mut Host<Self>) {
        self.node = Node::restart(self.node.id(), self.disk.term, self.disk.vote, self.disk.log.clone());
        self.execute_actions(host, None);
    }

    fn crash(&mut self) {
        self.node = Node::start(self.node.id());
    }

    fn timeout(&mut self, host: &mut Host<Self>) {
        self.node.handle_election_timeout();
        self.execute_actions(host, None);
    }

    fn heartbeat(&mut self, host: &mut Host<Self>) {
        self.node.heartbeat();
        self.execute_actions(host, None);
    }

    /// The duties that the library meets.
    #[rustfmt::skip]
    fn promises(&self, _: &Setup) -> Vec<&'static str> {
        vec![
            "campaign-at-timeout", "campaign-for-a-reason", "ask-all-voters", "win-with-a-quorum", "keep-campaigning",
            "grant-a-free-vote", "vote-for-an-unknown-server", "adopt-a-newer-term", "answer-an-old-leader",
            "send-heartbeats", "keep-leading", "follow-the-leader", "follow-an-unknown-leader",
            "acknowledge-all-entries", "announce-the-election", "begin-with-a-no-op", "back-off", "replicate-in-time",
            "commit-in-time", "send-entries-at-once", "append-writes", "pipeline-writes", "accept-a-change",
        ]
    }

    fn propose(&mut self, host: &mut Host<Self>, value: &str) {
        let position = self.node.propose_command();
        if !position.is_invalid() {
            self.disk.commands.insert(position, value.into());
        }
        self.execute_actions(host, None);
    }

    fn receive(&mut self, host: &mut Host<Self>, packet: Packet) {
        let mut offered = None;
        match packet {
            Packet::Message(message, body) => {
                if let Message::AppendEntriesCall { from, term, entries, .. } = &message {
                    self.leaders.insert((*term, *from));
                    offered = Some((*term, entries.last_position()));
                    self.store_commands(entries, body);
                }
                self.node.handle_message(&message).unwrap();
            }
            // The library leaves the transfer to its user. This is the rule of the paper.
            Packet::Snapshot(term, snapshot) => {
                if term == self.node.current_term() && self.node.role().is_follower() {
                    self.install(snapshot);
                }
            }
        }
        self.execute_actions(host, offered);
    }

    fn change(&mut self, host: &mut Host<Self>, member: Id, to: &str) {
        let member = NodeId::new(member);
        let mut config = self.node.config().clone();
        match (to, config.voters.contains(&member)) {
            ("voter", false) => config = config.to_joint_consensus(&[member], &[]),
            ("removed", true) => config = config.to_joint_consensus(&[], &[member]),
            ("removed", false) => _ = config.non_voters.remove(&member),
            ("learner", _) => _ = config.non_voters.insert(member),
            _ => {}
        }
        if &config != self.node.config() {
            self.node.propose_config(config);
        }
        self.execute_actions(host, None);
    }

    fn compact(&mut self, host: &mut Host<Self>) {
        if let Some((last, config)) = self.node.log().get_position_and_config(self.node.commit_index()) {
            let entries = self.log()[..last.index.get() as usize].to_vec();
            self.install(Snapshot { last, config: config.clone(), entries });
        }
        self.execute_actions(host, None);
    }

    fn state(&self) -> State {
        let node = &self.node;
        let match_of = |peer: NodeId| {
            let index = node.follower_match_index(peer)?;
            (node.log().entries().get_term(index)? == node.current_term()).then_some((peer.get(), index.get()))
        };
        State {
            term: node.current_term().get(),
            vote: self.vote.in_term(node.current_term().get()),
            role: match node.role() {
                Role::Follower => "follower",
                Role::Candidate => "candidate",
                Role::Leader => "leader",
            },
            commit: node.commit_index().get(),
            last: node.log().last_position().index.get(),
            matched: node.role().is_leader().then(|| node.peers().filter_map(match_of).collect()),
            members: Some(members(node.config())),
        }
    }

    fn log(&self) -> Vec<Entry> {
        [self.disk.compacted.clone(), self.traced_entries(self.node.log().entries())].concat()
    }

    fn describe(packet: &Packet) -> (u64, Body) {
        match packet {
            Packet::Message(message, body) => (message.term().get(), body.clone()),
            Packet::Snapshot(term, Snapshot { last, config, .. }) => {
                let configuration = Some(members(config));
                let body =
                    Body::InstallSnapshot { index: last.index.get(), index_term: last.term.get(), configuration };
                (term.get(), body)
            }
        }
    }
}

/// The term and the last entry of the received AppendEntries, if there is one.
type Offered = Option<(Term, LogPosition)>;

impl Noraft {
    fn new(setup: &Setup) -> Self {
        let voters = setup.first_members.iter().copied().map(NodeId::new).collect();
        let log = Log::new(ClusterConfig { voters, ..Default::default() }, LogEntries::new(LogPosition::ZERO));
        Self {
            node: Node::start(NodeId::new(setup.id)),
            disk: Disk { term: Term::ZERO, vote: None, log, commands: BTreeMap::new(), compacted: Vec::new() },
            vote: ObservedVote::default(),
            leaders: BTreeSet::new(),
        }
    }

    fn install(&mut self, Snapshot { last, config, entries }: Snapshot) {
        if self.node.handle_snapshot_installed(last, config.clone()) {
            self.disk.log = Log::new(config, self.disk.log.entries().since(last).unwrap_or(LogEntries::new(last)));
            self.disk.compacted = entries;
        }
    }

    fn store_commands(&mut self, entries: &LogEntries, body: Body) {
        let Body::AppendEntries { entries: traced, .. } = body else { return };
        for ((position, entry), traced) in entries.iter_with_positions().zip(traced) {
            if entry == LogEntry::Command {
                self.disk.commands.insert(position, traced.data);
            }
        }
    }

    fn traced_entries(&self, entries: &LogEntries) -> Vec<Entry> {
        let traced = entries.iter_with_positions().map(|(at, entry)| match entry {
            LogEntry::Term(_) => Entry::new(at.term.get(), "no-op"),
            LogEntry::Command => Entry::new(at.term.get(), &self.disk.commands[&at]),
            LogEntry::ClusterConfig(config) => Entry::change(at.term.get(), members(&config)),
        });
        traced.collect()
    }

    fn execute_actions(&mut self, host: &mut Host<Self>, offered: Offered) {
        let term = self.node.current_term();
        self.leaders.retain(|(leader_term, _)| *leader_term == term);
        if !self.node.role().is_follower() {
            self.vote.record(term.get(), self.node.id().get());
        }
        while let Some(action) = self.node.actions_mut().next() {
            match action {
                Action::SetElectionTimeout => {}
                Action::SaveCurrentTerm => self.disk.term = term,
                Action::SaveVotedFor => self.disk.vote = self.node.voted_for(),
                Action::AppendLogEntries(entries) => assert!(self.disk.log.append_suffix(&entries)),
                Action::SendMessage(to, message) => self.send(host, to, message, offered),
                Action::BroadcastMessage(message) => {
                    for to in Vec::from_iter(self.node.peers()) {
                        self.send(host, to, message.clone(), offered);
                    }
                }
                Action::InstallSnapshot(to) => {
                    let snapshot = Snapshot {
                        last: self.node.log().snapshot_position(),
                        config: self.node.log().snapshot_config().clone(),
                        entries: self.disk.compacted.clone(),
                    };
                    host.send(to.get(), Packet::Snapshot(term, snapshot));
                }
            }
        }
        // Old commands would only make equal states look different.
        self.disk.commands.retain(|position, _| self.disk.log.entries().contains(*position));
    }

    fn send(&mut self, host: &mut Host<Self>, to: NodeId, message: Message, offered: Offered) {
        let body = self.body(to, &message, offered);
        if matches!(body, Body::RequestVoteResponse { granted: true, .. }) {
            self.vote.record(message.term().get(), to.get());
        }
        host.send(to.get(), Packet::Message(message, body));
    }

    fn body(&self, to: NodeId, message: &Message, offered: Offered) -> Body {
        let term = message.term();
        let is_to_leader = self.leaders.contains(&(term, to));
        match message {
            Message::RequestVoteCall { last_position: last, .. } => {
                Body::request_vote(last.index.get(), last.term.get())
            }
            Message::RequestVoteReply { .. } if is_to_leader && !has_option("--all-votes") => {
                Body::other("vote for the elected leader")
            }
            Message::RequestVoteReply { vote_granted, .. } => Body::request_vote_response(*vote_granted),
            Message::AppendEntriesCall { commit_index, entries, .. } => Body::AppendEntries {
                prev_index: entries.prev_position().index.get(),
                prev_term: entries.prev_position().term.get(),
                entries: self.traced_entries(entries),
                commit: commit_index.get(),
            },
            Message::AppendEntriesReply { last_position: last, .. } => {
                // A reply only names the last entry. It acknowledges if the leader is known to have that entry.
                let success = is_to_leader && (last.term == term || offered == Some((term, *last)));
                Body::AppendEntriesResponse { success, index: last.index.get() }
            }
        }
    }
}

fn members(config: &ClusterConfig) -> Members {
    let ids = |nodes: &BTreeSet<NodeId>| nodes.iter().map(|node| node.get()).collect();
    let learners = ids(&config.non_voters);
    if config.is_joint_consensus() {
        Members { voters: ids(&config.new_voters), outgoing: ids(&config.voters), learners }
    } else {
        Members { voters: ids(&config.voters), outgoing: BTreeSet::new(), learners }
    }
}
