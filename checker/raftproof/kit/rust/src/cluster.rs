//! The protocol of an adapter: requests become calls of a `Server`, and their effects become steps.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, Location, catch_unwind};
use std::rc::Rc;

use serde::Deserialize;
use serde_json::{Value, json};

use crate::changes::Configurations;
use crate::failures::{or_error, watch_panics};
use crate::play::play;
use crate::words::{change_json, disk_json, message_json, state_json};
use crate::{Body, Disk, Entry, Host, Id, Library, Server, Setup, State, Write};

const IN_EVERY_ADAPTER: [&str; 6] = ["restart", "crash", "deliver", "timeout", "heartbeat", "propose"];
const OF_WRITES: [&str; 3] = ["sync", "complete", "fail"];

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Request {
    pub r#do: String,
    pub servers: Vec<String>,
    pub spares: Vec<String>,
    pub pre_vote: bool,
    pub pending_writes: bool,
    pub batch: Option<usize>,
    /// Wide enough for both signed and unsigned 64-bit seeds.
    pub seed: i128,
    pub lagging_apply: bool,
    pub ticks: bool,
    pub options: BTreeMap<String, i64>,
    pub add: Vec<String>,
    pub remove: Vec<String>,
    pub server: String,
    pub value: String,
    pub member: String,
    pub to: String,
    pub read: Option<String>,
    pub message: usize,
    pub hears_leader: bool,
    pub crash_after: Option<i64>,
    pub tapes: Vec<Request>,
    pub patience: usize,
    pub events: bool,
    /// Of a tape.
    pub operations: String,
    pub network: Option<String>,
}

impl Request {
    pub fn to(action: &str) -> Self {
        Request { r#do: action.into(), ..Request::default() }
    }
}

pub fn restart() -> Request {
    Request::to("restart")
}

fn id_of(name: &str) -> Id {
    name.parse().expect("the name of a server is a number")
}

fn ids_of(names: &[String]) -> Vec<Id> {
    names.iter().map(|name| id_of(name)).collect()
}

/// Respond to the requests on stdin, until it ends. `new` returns a server with an empty disk.
///
/// The library must not print to stdout.
#[track_caller]
pub fn serve<S: Server>(library: Library, new: impl Fn(&Setup) -> S) {
    watch_panics(Location::caller().file());
    let mut cluster = Cluster { library, new, begun: Request::default(), members: Vec::new(), sent: Sent::new() };
    for line in std::io::stdin().lines().map_while(Result::ok) {
        let response = match serde_json::from_str::<Request>(&line) {
            Ok(request) if request.r#do == "play" => cluster.play(&request),
            Ok(request) => or_error(|| cluster.respond(request)).to_string(),
            Err(error) => json!({"error": format!("invalid request: {error}")}).to_string(),
        };
        println!("{response}");
    }
}

struct Cluster<S: Server, New> {
    library: Library,
    new: New,
    begun: Request,
    members: Vec<Member<S>>,
    sent: Sent<S>,
}

impl<S: Server, New: Fn(&Setup) -> S> Cluster<S, New> {
    fn respond(&mut self, request: Request) -> Value {
        let id = match request.r#do.as_str() {
            "begin" => return self.begin(request),
            "deliver" => self.sent.all[request.message].to,
            _ => id_of(&request.server),
        };
        self.members[id as usize - 1].respond(&request, &mut self.sent, &self.library)
    }

    fn begin(&mut self, request: Request) -> Value {
        if !request.spares.is_empty() && !self.library.can.contains(&"change") {
            return json!({"unsupported": "no membership changes"});
        }
        if request.pending_writes && !self.library.can.contains(&"pending_writes") {
            return json!({"unsupported": "no pending writes"});
        }
        self.discard_members();
        self.begun = request;
        self.sent = Sent::new();
        self.members = self.new_members(&self.begun);
        let promises = self.members[0].server.promises(&self.members[0].setup);
        let steps: Vec<_> =
            self.members.iter_mut().flat_map(|member| member.step(&restart(), &mut self.sent)).collect();
        let header = json!({
            "format": "raftproof/trace/1", "servers": self.begun.servers, "network": self.library.network,
            "configuration_from": self.library.configuration_from, "pending_writes": self.begun.pending_writes,
        });
        let can = [&self.library.can[..], &["play"]].concat();
        let mut response = json!({
            "peer": self.library.name, "header": header, "can": can, "steps": steps,
            "options": BTreeMap::from_iter(self.library.options.clone()), "clock": self.library.clock,
            "kit": concat!("rust ", env!("CARGO_PKG_VERSION")),
        });
        if !promises.is_empty() {
            response["promises"] = promises.into();
        }
        response
    }

    fn discard_members(&mut self) {
        for old in self.members.drain(..) {
            // A library that has failed may panic again when it is dropped.
            _ = catch_unwind(AssertUnwindSafe(|| drop(old)));
        }
    }

    /// Return the response as text, because building a `Value` for each feature would take as long as the tapes.
    fn play(&mut self, request: &Request) -> String {
        self.discard_members();
        let played = request.tapes.iter().map(|tape| play(&self.library, request, tape, || self.new_members(tape)));
        serde_json::to_string(&BTreeMap::from([("played", Vec::from_iter(played))])).expect("its keys are strings")
    }

    fn new_members(&self, begun: &Request) -> Vec<Member<S>> {
        begun.servers.iter().chain(&begun.spares).map(|name| self.member(begun, name)).collect()
    }

    fn member(&self, begun: &Request, name: &str) -> Member<S> {
        let defaults = self.library.options.iter().map(|(name, values)| (name.to_string(), values[0]));
        let setup = Setup {
            id: id_of(name),
            first_members: ids_of(&begun.servers),
            pre_vote: begun.pre_vote,
            batch: begun.batch,
            seed: begun.seed as u64,
            pending_writes: begun.pending_writes,
            lagging_apply: begun.lagging_apply,
            ticks: begun.ticks,
            options: Rc::new(defaults.chain(begun.options.clone()).collect()),
        };
        let configurations = Configurations::new(&setup.first_members);
        let queue = WriteQueue { is_pending: begun.pending_writes, ..WriteQueue::default() };
        Member { server: (self.new)(&setup), setup, is_up: false, known: Known::default(), queue, configurations }
    }
}

struct Envelope<S: Server> {
    to: Id,
    message: S::Message,
    described: Value,
}

/// The sent messages, by id.
struct Sent<S: Server> {
    all: Vec<Envelope<S>>,
}

impl<S: Server> Sent<S> {
    fn new() -> Self {
        Sent { all: Vec::new() }
    }

    fn message_of(&self, request: &Request) -> Option<&S::Message> {
        (request.r#do == "deliver").then(|| &self.all[request.message].message)
    }

    fn add(&mut self, from: Id, to: Id, message: S::Message, configurations: &Configurations) -> Value {
        let (term, mut body) = S::describe(&message);
        if let Body::AppendEntries { prev_index, entries, .. } = &mut body {
            configurations.resolve_sent(*prev_index, entries);
        }
        let id = self.all.len();
        self.all.push(Envelope { to, message, described: message_json(id, from, to, term, &body) });
        self.all[id].described.clone()
    }
}

/// What raftproof knows of a server.
#[derive(Clone, Default, PartialEq)]
struct Known {
    state: State,
    log: Vec<Entry>,
    applied: Vec<Entry>,
    disk: Disk,
    pending: usize,
}

/// The writes of a server that have not completed, the oldest first.
#[derive(Default)]
pub struct WriteQueue {
    /// Otherwise each write is part of the step that has begun it.
    is_pending: bool,
    pub writes: Vec<Write>,
    /// How many of them are on the disk.
    pub stored: usize,
}

pub struct Member<S> {
    pub server: S,
    setup: Setup,
    is_up: bool,
    known: Known,
    pub queue: WriteQueue,
    pub(crate) configurations: Configurations,
}

impl<S: Server> Member<S> {
    fn respond(&mut self, request: &Request, sent: &mut Sent<S>, library: &Library) -> Value {
        let action = request.r#do.as_str();
        if let Some((_, reason)) = library.unsupported.iter().find(|(name, _)| *name == action) {
            return json!({"unsupported": reason});
        }
        if !IN_EVERY_ADAPTER.contains(&action) && !OF_WRITES.contains(&action) && !library.can.contains(&action) {
            return json!({"unsupported": format!("this adapter does not know {action}")});
        }
        json!({"steps": Vec::from_iter(self.step(request, sent))})
    }

    /// Give the server the input of a request; return its effects. `message` is that of a delivery.
    pub fn take(&mut self, request: &Request, message: Option<&S::Message>) -> Host<S> {
        let mut host = Host {
            setup: self.setup.clone(),
            hears_leader: request.hears_leader,
            sent: Vec::new(),
            answers: Vec::new(),
            refused: Vec::new(),
            acknowledged: Vec::new(),
            writes: Vec::new(),
            effects_left: request.crash_after.unwrap_or(i64::MAX),
            has_lost_write: false,
        };
        match request.r#do.as_str() {
            "restart" => {
                self.stop();
                self.server.start(&mut host);
                self.is_up = true;
            }
            "deliver" => self.server.receive(&mut host, message.expect("a delivery has a message").clone()),
            "timeout" => self.server.timeout(&mut host),
            "heartbeat" => self.server.heartbeat(&mut host),
            "propose" => self.server.propose(&mut host, &request.value),
            "change" => self.server.change(&mut host, id_of(&request.member), &request.to),
            "change_voters" => self.server.change_voters(&mut host, &ids_of(&request.add), &ids_of(&request.remove)),
            "apply" => self.server.apply(&mut host),
            "tick" => self.server.tick(&mut host),
            "compact" => self.server.compact(&mut host),
            "read" => self.server.read(&mut host, request.read.as_deref().unwrap_or_default()),
            "transfer" => self.server.transfer(&mut host, id_of(&request.member)),
            "unreachable" => self.server.unreachable(&mut host, id_of(&request.member)),
            "check_quorum" => self.server.check_quorum(&mut host),
            "sync" => self.sync(),
            "complete" => self.complete(&mut host),
            "fail" => self.server.failed(&mut host, std::mem::take(&mut self.queue.writes)),
            _ => self.stop(),
        }
        loop {
            self.queue.writes.append(&mut host.writes);
            if self.queue.is_pending || self.queue.writes.is_empty() || !host.may_write() {
                return host;
            }
            self.complete(&mut host);
        }
    }

    fn sync(&mut self) {
        self.server.store(&self.queue.writes[self.queue.stored]);
        self.queue.stored += 1;
    }

    fn complete(&mut self, host: &mut Host<S>) {
        if self.queue.stored == 0 {
            self.sync();
        }
        self.queue.stored -= 1;
        self.server.written(host, self.queue.writes.remove(0));
    }

    pub fn stop(&mut self) {
        if self.is_up {
            self.server.crash();
        }
        self.is_up = false;
        self.queue.writes.clear();
        self.queue.stored = 0;
    }

    fn look(&mut self) -> Known {
        let server = &self.server;
        let (disk, pending) =
            if self.queue.is_pending { (server.disk(), self.queue.writes.len()) } else { Default::default() };
        let mut known = Known { state: server.state(), log: server.log(), applied: server.applied(), disk, pending };
        for log in [&mut known.disk.log, &mut known.applied, &mut known.log] {
            self.configurations.resolve_log(log);
        }
        known
    }

    fn step(&mut self, request: &Request, sent: &mut Sent<S>) -> Option<Value> {
        let host = self.take(request, sent.message_of(request));
        if !self.is_up {
            return None;
        }
        let step = self.whole_step(request, host, sent);
        if request.crash_after.is_some() {
            self.stop();
        }
        step
    }

    fn whole_step(&mut self, request: &Request, host: Host<S>, sent: &mut Sent<S>) -> Option<Value> {
        let event = match request.r#do.as_str() {
            "restart" => "start",
            "deliver" => "receive",
            "change" | "change_voters" => "propose",
            "apply" | "tick" | "unreachable" => "other",
            same => same,
        };
        if event == "start" {
            self.known.applied.clear();
        }
        let now = self.look();
        let tells_client = !host.answers.is_empty() || !host.refused.is_empty() || !host.acknowledged.is_empty();
        let has_effect = now != self.known || !host.sent.is_empty() || tells_client;
        let mut step = self.step_to(now, event);
        step["read"] = request.read.clone().into();
        step["answers"] = host.answers.iter().map(|(read, count)| json!({"read": read, "applied": count})).collect();
        if host.has_lost_write && host.sent.is_empty() && host.acknowledged.is_empty() {
            step["lost_write"] = true.into();
        }
        if !host.acknowledged.is_empty() {
            step["acknowledged"] = host.acknowledged.into();
        }
        if !host.refused.is_empty() {
            step["refused"] = host.refused.into();
        }
        step["sends"] = host
            .sent
            .into_iter()
            .map(|(to, message)| sent.add(self.setup.id, to, message, &self.configurations))
            .collect();
        if event == "receive" {
            step["message"] = sent.all[request.message].described.clone();
        }
        (has_effect || !["timeout", "heartbeat", "propose", "other"].contains(&event)).then_some(step)
    }

    fn step_to(&mut self, now: Known, event: &str) -> Value {
        let step = json!({
            "server": self.setup.id.to_string(), "event": event, "state": state_json(&now.state),
            "log": change_json(&self.known.log, &now.log), "applied": change_json(&self.known.applied, &now.applied),
            "disk": disk_json(&self.known.disk, &now.disk), "pending": now.pending,
        });
        self.known = now;
        step
    }
}
