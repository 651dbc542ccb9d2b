//! The lockstep protocol. An adapter implements `Server` and calls `serve`.

pub mod trace;

use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

pub trait Server {
    type Message: Clone;
    const NAME: &str;
    const NETWORK: &str = "duplicating";
    /// "change" and "learners", if the library has them.
    const CAN: &'static [&'static str] = &[];
    /// The requests for which the library has no feature.
    const UNSUPPORTED: &[&str] = &[];

    /// Start with an empty disk. A spare is not among the voters.
    fn new(id: u64, voters: &[u64]) -> Self;
    fn step(&mut self, input: Input<Self::Message>) -> Vec<Outgoing<Self::Message>>;
    fn state(&mut self) -> State;
}

pub enum Input<M> {
    Timeout,
    Heartbeat,
    Propose(String),
    /// A member, and "voter", "learner" or "removed".
    Change(u64, String),
    Receive(u64, M),
    Restart,
}

pub struct Outgoing<M> {
    pub to: u64,
    pub traced: Value,
    pub message: M,
}

/// It has no vote: these libraries hide or reuse that variable. The vote is taken from the sent messages.
#[derive(Default)]
pub struct State {
    pub term: u64,
    pub role: &'static str,
    pub commit: u64,
    /// The index before `entries`. An entry must be reported once before it is compacted.
    pub compacted: u64,
    pub entries: Vec<Value>,
    pub matches: BTreeMap<u64, u64>,
    pub configuration: Option<Value>,
}

pub fn has_option(name: &str) -> bool {
    std::env::args().any(|argument| argument == name)
}

struct Member<S> {
    server: S,
    is_spare: bool,
    /// The reported log, with the compacted entries.
    log: Vec<Value>,
    votes_by_term: BTreeMap<u64, String>,
}

struct Cluster<S: Server> {
    members: BTreeMap<u64, Member<S>>,
    messages: Vec<Outgoing<S::Message>>,
    /// The entries that a snapshot stands for, by the id of its message.
    snapshots: BTreeMap<usize, Vec<Value>>,
}

fn id_of(name: &Value) -> u64 {
    name.as_str().and_then(|name| name.parse().ok()).expect("the name of a server must be a number")
}

impl<S: Server> Cluster<S> {
    fn new() -> Self {
        Self { members: BTreeMap::new(), messages: vec![], snapshots: BTreeMap::new() }
    }

    fn begin(&mut self, request: &Value) -> Value {
        *self = Self::new();
        let ids = |field: &str| request[field].as_array().into_iter().flatten().map(id_of);
        let voters: Vec<u64> = ids("servers").collect();
        let mut steps = vec![];
        for id in ids("servers").chain(ids("spares")) {
            let (server, is_spare) = (S::new(id, &voters), !voters.contains(&id));
            self.members.insert(id, Member { server, is_spare, log: vec![], votes_by_term: BTreeMap::new() });
            steps.push(self.report(id, "start", None, vec![]));
        }
        let header = json!({
            "format": "raftproof/trace/1", "servers": request["servers"], "network": S::NETWORK,
            "configuration_from": "appended",
        });
        json!({"peer": S::NAME, "header": header, "can": S::CAN, "steps": steps})
    }

    fn respond(&mut self, request: &Value) -> Value {
        let text = |field: &str| request[field].as_str().unwrap();
        let received = request["message"].as_u64().map(|id| id as usize);
        let (event, input) = match text("do") {
            name if S::UNSUPPORTED.contains(&name) => return json!({"unsupported": "not a feature of the library"}),
            "begin" => return self.begin(request),
            "crash" => return json!({"steps": []}), // the restart drops the volatile state
            "restart" => ("start", Input::Restart),
            "timeout" => ("timeout", Input::Timeout),
            "heartbeat" => ("heartbeat", Input::Heartbeat),
            "propose" => ("propose", Input::Propose(text("value").into())),
            "change" => ("propose", Input::Change(id_of(&request["member"]), text("to").into())),
            "deliver" => {
                let sent = &self.messages[received.unwrap()];
                ("receive", Input::Receive(id_of(&sent.traced["from"]), sent.message.clone()))
            }
            _ => return json!({"unsupported": "unknown request"}),
        };
        let id = received.map_or_else(|| id_of(&request["server"]), |id| self.messages[id].to);
        let outgoing = self.members.get_mut(&id).unwrap().server.step(input);
        json!({"steps": [self.report(id, event, received, outgoing)]})
    }

    fn report(&mut self, id: u64, event: &str, received: Option<usize>, outgoing: Vec<Outgoing<S::Message>>) -> Value {
        let member = self.members.get_mut(&id).unwrap();
        let state = member.server.state();
        let mut step = json!({"server": id.to_string(), "event": event});
        if let Some(received) = received {
            step["message"] = self.messages[received].traced.clone();
        }
        step["log"] = member.update_log(&state, received.and_then(|id| self.snapshots.get(&id)));
        if state.role != "follower" {
            member.votes_by_term.insert(state.term, id.to_string());
        }
        let first = self.messages.len();
        for mut sent in outgoing {
            sent.traced["id"] = self.messages.len().into();
            sent.traced["from"] = id.to_string().into();
            sent.traced["to"] = sent.to.to_string().into();
            if sent.traced["granted"] == true {
                member.votes_by_term.insert(state.term, sent.to.to_string());
            }
            if sent.traced["type"] == "InstallSnapshot" {
                let index = sent.traced["index"].as_u64().unwrap() as usize;
                self.snapshots.insert(self.messages.len(), member.log[..index].to_vec());
            }
            self.messages.push(sent);
        }
        step["sends"] = self.messages[first..].iter().map(|sent| sent.traced.clone()).collect();
        step["state"] = member.traced(state);
        step
    }
}

impl<S> Member<S> {
    /// Return the change of the log, or null.
    fn update_log(&mut self, state: &State, snapshot: Option<&Vec<Value>>) -> Value {
        let compacted = state.compacted as usize;
        let prefix = snapshot.filter(|entries| entries.len() >= compacted).unwrap_or(&self.log);
        let log = [&prefix[..compacted], &state.entries].concat();
        if log == self.log {
            return Value::Null;
        }
        let keep = log.iter().zip(&self.log).take_while(|(new, old)| new == old).count();
        self.log = log;
        json!({"keep": keep, "entries": self.log[keep..]})
    }

    fn traced(&self, state: State) -> Value {
        // In a trace, a spare knows no members before its log has a change.
        let knows_members = !self.is_spare || self.log.iter().any(|entry| entry.get("configuration").is_some());
        json!({
            "term": state.term, "vote": self.votes_by_term.get(&state.term), "role": state.role,
            "commit": state.commit, "last": self.log.len(),
            "match": (state.role == "leader").then_some(state.matches),
            "configuration": state.configuration.filter(|_| knows_members),
        })
    }
}

/// Respond to the requests on stdin. A panic is reported as an error of the implementation.
pub fn serve<S: Server>() {
    let mut cluster = Cluster::<S>::new();
    for line in std::io::stdin().lines() {
        let request = serde_json::from_str(&line.unwrap()).expect("invalid request");
        let response = catch_unwind(AssertUnwindSafe(|| cluster.respond(&request))).unwrap_or_else(|panic| {
            let text = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied());
            json!({"error": text.unwrap_or("panic")})
        });
        println!("{response}");
    }
}
