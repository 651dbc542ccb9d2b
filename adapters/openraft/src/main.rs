//! openraft with one leader a term. Each server has its own tokio runtime with a paused clock.
//!
//! With `--compact`, logs keep two applied entries. With `--restore-leader`, a leader still leads after a restart.

mod network;
mod store;

use lockstep::{Input, Outgoing, Server, State, has_option, trace};
use network::{Link, Message, Network};
use openraft::async_runtime::WatchReceiver;
use openraft::type_config::alias;
use openraft::{ChangeMembers, Config, EntryPayload, Membership, RaftMetrics, ServerState, SnapshotPolicy};
use serde_json::{Value, json};
use std::{mem::take, time::Duration};
use store::Store;
use tokio::runtime::{Builder, Runtime};

openraft::declare_raft_types!(
    pub Types: R = (), Node = (), LeaderId = openraft::impls::leader_id_std::LeaderId<u64, u64>
);

type Raft = openraft::Raft<Types, Store>;
type Entry = alias::EntryOf<Types>;
type LogId = alias::LogIdOf<Types>;
type Snapshot = alias::SnapshotOf<Types, ()>;
type Vote = alias::VoteOf<Types>;

const STEP_MS: u64 = 1;
const HEARTBEAT_MS: u64 = 1_000;
const ELECTION_MS: u64 = 5_000;

struct Openraft {
    raft: Raft,
    store: Store,
    network: Network,
    runtime: Runtime,
    skips_timeout: bool,
}

impl Server for Openraft {
    type Message = Message;
    const NAME: &str = "openraft 0.10.0-alpha.37";
    const CAN: &'static [&'static str] = &["change", "learners"];

    fn new(id: u64, voters: &[u64]) -> Self {
        let store = Store::default();
        // `Raft::initialize` writes this entry, but also starts an election.
        let members = Membership::new_with_defaults(vec![voters.iter().copied().collect()], []);
        let entry = Entry { log_id: LogId::new(0.into(), 0), payload: EntryPayload::Membership(members) };
        store.data().entries.push(entry);
        Self::start(id, store)
    }

    fn step(&mut self, input: Input<Message>) -> Vec<Outgoing<Message>> {
        let (raft, metrics) = (self.raft.clone(), self.metrics());
        match input {
            Input::Restart => *self = Self::start(metrics.id, self.store.after_crash()),
            Input::Timeout if metrics.state.is_leader() => self.advance(ELECTION_MS), // its lease ends
            // The library's timer is off because it is random. It too waits three timeouts after a newer log.
            Input::Timeout if take(&mut *self.network.saw_newer_log.lock().unwrap()) => self.skips_timeout = true,
            Input::Timeout if take(&mut self.skips_timeout) => {}
            Input::Timeout => self.run(async move { raft.trigger().elect(false).await }),
            Input::Heartbeat => {
                self.advance(HEARTBEAT_MS / 2); // lost calls time out after some heartbeats
                self.run(async move { raft.trigger().heartbeat().await });
            }
            Input::Propose(value) => self.run(async move { raft.client_write(value).await }),
            Input::Change(member, to) => {
                let is_voter = metrics.membership_config.voter_ids().any(|voter| voter == member);
                let change = match (to.as_str(), is_voter) {
                    ("voter", _) => ChangeMembers::AddVoters([(member, ())].into()),
                    (_, true) => ChangeMembers::RemoveVoters([member].into()),
                    ("learner", false) => ChangeMembers::AddNodes([(member, ())].into()),
                    (_, false) => ChangeMembers::RemoveNodes([member].into()),
                };
                self.run(async move { raft.change_membership(change, to == "learner").await });
            }
            Input::Receive(from, message) => {
                if matches!(message, Message::Vote(..)) && metrics.vote.committed && !metrics.state.is_leader() {
                    self.advance(2 * ELECTION_MS); // a follower votes only after the lease of its leader
                }
                self.run(Link { network: self.network.clone(), to: from }.receive(raft, message));
            }
        }
        let mut outgoing = take(&mut *self.network.outbox.lock().unwrap());
        outgoing.sort_by_cached_key(|sent| (sent.to, sent.traced.to_string())); // tokio wakes tasks in random order
        outgoing
    }

    fn state(&mut self) -> State {
        let metrics = self.metrics();
        let data = self.store.data();
        let matches = metrics.replication.into_iter().flatten();
        State {
            term: metrics.current_term,
            role: match metrics.state {
                ServerState::Leader => "leader",
                ServerState::Candidate => "candidate",
                _ => "follower",
            },
            commit: position(metrics.local_committed).0,
            compacted: position(data.purged).0,
            entries: traced_entries(&data.entries),
            matches: matches.map(|(peer, matched)| (peer, position(matched).0)).collect(),
            configuration: Some(configuration(metrics.membership_config.membership())),
        }
    }
}

impl Openraft {
    fn start(id: u64, store: Store) -> Self {
        let config = Config {
            enable_tick: false,
            heartbeat_interval: HEARTBEAT_MS,
            install_snapshot_timeout: HEARTBEAT_MS,
            election_timeout_min: ELECTION_MS,
            election_timeout_max: ELECTION_MS + 1,
            max_payload_entries: 2,
            max_in_snapshot_log_to_keep: 2,
            snapshot_policy: if has_option("--compact") {
                SnapshotPolicy::LogsSinceLast(2)
            } else {
                SnapshotPolicy::Never
            },
            enable_leader_restore: Some(has_option("--restore-leader")),
            ..Config::default()
        };
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        let network = Network::default();
        let raft = Raft::new(id, config.validate().unwrap().into(), network.clone(), store.clone(), store.clone());
        let server = Self { raft: runtime.block_on(raft).unwrap(), store, network, runtime, skips_timeout: false };
        server.advance(STEP_MS);
        server
    }

    fn run(&self, task: impl Future<Output: Send> + Send + 'static) {
        self.runtime.spawn(task);
        self.advance(STEP_MS);
    }

    /// Let time pass. A paused clock advances only when all tasks wait.
    fn advance(&self, milliseconds: u64) {
        self.runtime.block_on(async { tokio::time::sleep(Duration::from_millis(milliseconds)).await });
    }

    fn metrics(&self) -> RaftMetrics<Types> {
        self.runtime.block_on(self.raft.with_raft_state(|_| ())).expect("the library has stopped");
        self.raft.metrics().borrow_watched().clone()
    }
}

fn position(id: Option<LogId>) -> trace::Position {
    id.map_or((0, 0), |id| (id.index, id.leader_id.term))
}

/// Entry 0 is left out: a trace has the initial members in its header.
fn traced_entries(entries: &[Entry]) -> Vec<Value> {
    let traced = entries.iter().filter(|entry| entry.log_id.index > 0).map(|entry| {
        let term = entry.log_id.leader_id.term;
        match &entry.payload {
            EntryPayload::Blank => trace::entry(term, "no-op"),
            EntryPayload::Normal(value) => trace::entry(term, value),
            EntryPayload::Membership(members) => trace::change(term, configuration(members)),
        }
    });
    traced.collect()
}

fn configuration(members: &Membership<u64, ()>) -> Value {
    let mut sets = members.get_joint_config().clone();
    let mut newest = || trace::names(sets.pop().unwrap_or_default());
    json!({"voters": newest(), "outgoing": newest(), "learners": trace::names(members.learner_ids())})
}

fn main() {
    lockstep::serve::<Openraft>();
}
