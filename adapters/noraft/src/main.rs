//! noraft. With `--compact`, logs keep two committed entries. `--all-votes` also shows votes for an elected leader.

use lockstep::{Input, Outgoing, Server, State, has_option, trace};
use noraft::{
    Action, ClusterConfig, Log, LogEntries, LogEntry, LogIndex, LogPosition, Message, Node, NodeId, Role, Term,
};
use serde_json::{Value, json};
use std::collections::BTreeSet;

#[derive(Clone)]
enum Packet {
    Message(Message),
    Snapshot(Term, LogPosition, ClusterConfig),
}

struct Disk {
    term: Term,
    vote: Option<NodeId>,
    log: Log,
}

struct Noraft {
    node: Node,
    disk: Disk,
    /// The leaders from which it has received entries.
    leaders: BTreeSet<(Term, NodeId)>,
}

impl Server for Noraft {
    type Message = Packet;
    const NAME: &str = "noraft 0.7.1";
    const CAN: &'static [&'static str] = &["change", "learners"];

    fn new(id: u64, voters: &[u64]) -> Self {
        let config = ClusterConfig { voters: voters.iter().copied().map(NodeId::new).collect(), ..Default::default() };
        let log = Log::new(config, LogEntries::new(LogPosition::ZERO));
        let node = Node::restart(id.into(), Term::ZERO, None, log.clone());
        Self { node, disk: Disk { term: Term::ZERO, vote: None, log }, leaders: BTreeSet::new() }
    }

    fn step(&mut self, input: Input<Packet>) -> Vec<Outgoing<Packet>> {
        if has_option("--compact") {
            self.compact();
        }
        let (node, disk) = (&mut self.node, &self.disk);
        let mut offered = None;
        match input {
            Input::Timeout => node.handle_election_timeout(),
            Input::Heartbeat => _ = node.heartbeat(),
            Input::Propose(_) => _ = node.propose_command(),
            Input::Change(member, to) => self.change(member.into(), &to),
            Input::Restart => *node = Node::restart(node.id(), disk.term, disk.vote, disk.log.clone()),
            Input::Receive(_, Packet::Message(message)) => {
                if let Message::AppendEntriesCall { from, term, entries, .. } = &message {
                    self.leaders.insert((*term, *from));
                    offered = Some((*term, entries.last_position()));
                }
                node.handle_message(&message).unwrap();
            }
            Input::Receive(_, Packet::Snapshot(term, last, config)) => {
                // The library leaves the transfer to its user. This is the rule of the paper.
                if term == node.current_term() && node.role().is_follower() {
                    self.install(last, config);
                }
            }
        }
        let packets = self.execute_actions().into_iter();
        packets
            .map(|(to, message)| Outgoing { to: to.get(), traced: self.traced(to, &message, offered), message })
            .collect()
    }

    fn state(&mut self) -> State {
        let (node, log) = (&self.node, self.node.log().entries());
        let match_of = |peer: NodeId| {
            let index = node.follower_match_index(peer)?;
            (log.get_term(index)? == node.current_term()).then_some((peer.get(), index.get()))
        };
        State {
            term: node.current_term().get(),
            role: match node.role() {
                Role::Follower => "follower",
                Role::Candidate => "candidate",
                Role::Leader => "leader",
            },
            commit: node.commit_index().get(),
            compacted: log.prev_position().index.get(),
            entries: traced_entries(log),
            matches: node.peers().filter_map(match_of).collect(),
            configuration: Some(configuration(node.config())),
        }
    }
}

impl Noraft {
    fn change(&mut self, member: NodeId, to: &str) {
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
    }

    fn compact(&mut self) {
        let index = LogIndex::new(self.node.commit_index().get().saturating_sub(2));
        if let Some((last, config)) = self.node.log().get_position_and_config(index) {
            self.install(last, config.clone());
        }
    }

    fn install(&mut self, last: LogPosition, config: ClusterConfig) {
        if self.node.handle_snapshot_installed(last, config.clone()) {
            self.disk.log = Log::new(config, self.disk.log.entries().since(last).unwrap_or(LogEntries::new(last)));
        }
    }

    fn execute_actions(&mut self) -> Vec<(NodeId, Packet)> {
        let (node, mut packets) = (&mut self.node, vec![]);
        while let Some(action) = node.actions_mut().next() {
            match action {
                Action::SetElectionTimeout => {}
                Action::SaveCurrentTerm => self.disk.term = node.current_term(),
                Action::SaveVotedFor => self.disk.vote = node.voted_for(),
                Action::AppendLogEntries(entries) => assert!(self.disk.log.append_suffix(&entries)),
                Action::SendMessage(to, message) => packets.push((to, Packet::Message(message))),
                Action::BroadcastMessage(message) => {
                    packets.extend(node.peers().map(|to| (to, Packet::Message(message.clone()))))
                }
                Action::InstallSnapshot(to) => {
                    let (last, config) = (node.log().snapshot_position(), node.log().snapshot_config().clone());
                    packets.push((to, Packet::Snapshot(node.current_term(), last, config)));
                }
            }
        }
        packets
    }

    /// `offered` has the term and the last entry of the received AppendEntries.
    fn traced(&self, to: NodeId, packet: &Packet, offered: Option<(Term, LogPosition)>) -> Value {
        let message = match packet {
            Packet::Snapshot(term, last, _) => return trace::snapshot(term.get(), position(*last)),
            Packet::Message(message) => message,
        };
        let term = message.term();
        match message {
            Message::RequestVoteCall { last_position, .. } => trace::request_vote(term.get(), position(*last_position)),
            Message::RequestVoteReply { .. } if self.leaders.contains(&(term, to)) && !has_option("--all-votes") => {
                trace::other(term.get(), "vote for the elected leader")
            }
            Message::RequestVoteReply { vote_granted, .. } => trace::vote_response(term.get(), *vote_granted),
            Message::AppendEntriesCall { commit_index, entries, .. } => trace::append(
                term.get(),
                position(entries.prev_position()),
                traced_entries(entries),
                commit_index.get(),
            ),
            Message::AppendEntriesReply { last_position: last, .. } => {
                // A reply only names the last entry. It acknowledges if the leader is known to have that entry.
                let success =
                    self.leaders.contains(&(term, to)) && (last.term == term || offered == Some((term, *last)));
                trace::append_response(term.get(), success, last.index.get())
            }
        }
    }
}

fn position(position: LogPosition) -> trace::Position {
    (position.index.get(), position.term.get())
}

fn traced_entries(entries: &LogEntries) -> Vec<Value> {
    let traced = entries.iter_with_positions().map(|(at, entry)| match entry {
        LogEntry::Term(_) => trace::entry(at.term.get(), "no-op"),
        LogEntry::Command => trace::entry(at.term.get(), "command"),
        LogEntry::ClusterConfig(config) => trace::change(at.term.get(), configuration(&config)),
    });
    traced.collect()
}

fn configuration(config: &ClusterConfig) -> Value {
    let [old, new, learners] =
        [&config.voters, &config.new_voters, &config.non_voters].map(|ids| trace::names(ids.iter().map(|id| id.get())));
    if config.is_joint_consensus() {
        json!({"voters": new, "outgoing": old, "learners": learners})
    } else {
        json!({"voters": old, "learners": learners})
    }
}

fn main() {
    lockstep::serve::<Noraft>();
}
