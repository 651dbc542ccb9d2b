//! An adapter for `raftproof judge lockstep`. Change the places marked LIBRARY.
//!
//!     cargo build
//!     raftproof judge lockstep --adapter target/debug/adapter --check-adapter
//!     raftproof judge lockstep --adapter target/debug/adapter
//!
//! If the library fails, panic: raftproof reports the message.

mod raft;

use raft::{Body, Durable, Effect, Entry, Message, Raft, Role};
use serde_json::{json, Value};

#[derive(Default)]
struct Server {
    id: usize,
    /// None after a crash.
    raft: Option<Raft>,
    disk: Durable,
    /// The log as raftproof knows it.
    reported: Vec<Entry>,
}

impl Server {
    /// LIBRARY: create a server from its disk alone.
    fn start(&mut self, size: usize) {
        self.raft = Some(Raft::new(self.id, size, self.disk.clone()));
    }

    fn raft(&mut self) -> &mut Raft {
        self.raft.as_mut().expect("a crashed server gets only restart")
    }

    /// LIBRARY: read the state and the log of the running server.
    fn step(&mut self, event: &str) -> Value {
        let raft = self.raft();
        let Durable { term, vote, log } = raft.state.clone();
        let role = match raft.role {
            Role::Follower => "follower",
            Role::Candidate => "candidate",
            Role::Leader => "leader",
        };
        let vote = vote.map(|id| id.to_string());
        let state = json!({"term": term, "vote": vote, "role": role, "commit": raft.commit, "last": log.len()});
        let mut step = json!({"server": self.id.to_string(), "event": event, "state": state});
        if log != self.reported {
            let keep = log.iter().zip(&self.reported).take_while(|(new, old)| new == old).count();
            step["log"] = json!({"keep": keep, "entries": entries_json(&log[keep..])});
            self.reported = log;
        }
        step
    }
}

#[derive(Default)]
struct Cluster {
    servers: Vec<Server>,
    /// By id. A delivered message stays, because it may be delivered again.
    messages: Vec<Message>,
}

impl Cluster {
    fn begin(&mut self, request: &Value) -> Value {
        if request["spares"].is_array() {
            return json!({"unsupported": "no membership changes"});
        }
        *self = Cluster::default();
        let size = request["servers"].as_array().unwrap().len();
        let mut steps = Vec::new();
        for id in 1..=size {
            let mut server = Server { id, ..Server::default() };
            server.start(size);
            steps.push(server.step("start"));
            self.servers.push(server);
        }
        let header = json!({"format": "raftproof/trace/1", "servers": request["servers"], "network": "duplicating"});
        json!({"peer": "tiny Raft in Rust", "header": header, "can": ["crash_after"], "steps": steps})
    }

    fn respond(&mut self, request: &Value) -> Value {
        let mut event = request["do"].as_str().unwrap();
        let received = request["message"].as_u64().unwrap_or(0) as usize;
        let id = match event {
            "begin" => return self.begin(request),
            "deliver" => self.messages[received].to,
            _ => request["server"].as_str().unwrap().parse().unwrap(),
        };
        let size = self.servers.len();
        let server = &mut self.servers[id - 1];
        let commit = server.raft.as_ref().map_or(0, |raft| raft.commit);
        // LIBRARY: give it the input, and let it finish all its work.
        match event {
            "timeout" => server.raft().timeout(),
            "heartbeat" => server.raft().heartbeat(),
            "propose" => server.raft().propose(request["value"].as_str().unwrap()),
            "deliver" => {
                server.raft().receive(self.messages[received].clone());
                event = "receive";
            }
            "restart" => {
                server.start(size);
                event = "start";
            }
            "crash" => {
                server.raft = None;
                return json!({"steps": []});
            }
            _ => return json!({"unsupported": "unknown request"}),
        }
        // LIBRARY: its writes and messages, in their real order.
        let crash_after = request["crash_after"].as_u64();
        let (mut sends, mut lost_write) = (Vec::new(), false);
        for (done, effect) in (0..).zip(std::mem::take(&mut server.raft().effects)) {
            match effect {
                _ if done >= crash_after.unwrap_or(u64::MAX) => lost_write |= matches!(effect, Effect::Save(_)),
                Effect::Save(state) => server.disk = state,
                Effect::Send(message) => {
                    sends.push(message_json(self.messages.len(), &message));
                    self.messages.push(message);
                }
            }
        }
        if lost_write && sends.is_empty() {
            // No other server has seen this step: only the disk counts.
            server.start(size);
            server.raft().commit = commit;
            event = "other";
        }
        let mut step = server.step(event);
        step["sends"] = sends.into();
        if event == "receive" {
            step["message"] = message_json(received, &self.messages[received]);
        }
        if crash_after.is_some() {
            server.raft = None;
        }
        json!({"steps": [step]})
    }
}

/// LIBRARY: translate its messages.
fn message_json(id: usize, message: &Message) -> Value {
    let mut out = match &message.body {
        Body::RequestVote { last_index, last_term } => {
            json!({"type": "RequestVote", "last_index": last_index, "last_term": last_term})
        }
        Body::RequestVoteResponse { granted } => json!({"type": "RequestVoteResponse", "granted": granted}),
        Body::AppendEntries { prev_index, prev_term, entries, commit } => json!({
            "type": "AppendEntries", "prev_index": prev_index, "prev_term": prev_term,
            "entries": entries_json(entries), "commit": commit,
        }),
        Body::AppendEntriesResponse { success, index } => {
            json!({"type": "AppendEntriesResponse", "success": success, "index": index})
        }
    };
    out["id"] = id.into();
    out["from"] = message.from.to_string().into();
    out["to"] = message.to.to_string().into();
    out["term"] = message.term.into();
    out
}

fn entries_json(entries: &[Entry]) -> Value {
    entries.iter().map(|entry| json!({"term": entry.term, "data": entry.data})).collect()
}

fn main() -> std::io::Result<()> {
    let mut cluster = Cluster::default();
    for line in std::io::stdin().lines() {
        println!("{}", cluster.respond(&serde_json::from_str(&line?)?));
    }
    Ok(())
}
