//! The cluster on which a tape plays: its servers, its network and its clocks. It allows the same events as raftproof's
//! own driver, and gives them to the library through the same code as single requests.

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};

use serde_json::{Value, json};

use crate::cluster::{Member, Request, restart};
use crate::failures::forget_panics;
use crate::monitors::Monitors;
use crate::{Body, Entry, Host, Id, Library, Members, Server, State};

pub const MAX_SERVERS: usize = 16;
const MAX_AWAITED_TIMEOUTS: usize = 4;

// The milestones at which a run can stop.
pub const ELECTION: usize = 0x10;
const APPEND: usize = 0x20;
const COMMIT: usize = 0x40;

/// The text of a suspicion ends a tape.
pub type Watched<T> = Result<T, String>;

/// A set has a bit for each server. In a tape, servers are known by their positions, which begin at 0.
pub type Set = u32;

pub fn has(set: Set, server: usize) -> bool {
    set >> server & 1 != 0
}

pub fn name_of(server: usize) -> String {
    (server + 1).to_string()
}

pub fn names_of(set: Set) -> Vec<String> {
    (0..MAX_SERVERS).filter(|&server| has(set, server)).map(name_of).collect()
}

/// A configuration as sets.
#[derive(Clone, Copy, Default, PartialEq)]
pub struct Sets {
    pub voters: Set,
    pub outgoing: Set,
    pub learners: Set,
}

impl Sets {
    pub fn of(members: &Members) -> Self {
        let set = |ids: &BTreeSet<Id>| ids.iter().fold(0, |set, id| set | 1 << (id - 1));
        Sets { voters: set(&members.voters), outgoing: set(&members.outgoing), learners: set(&members.learners) }
    }

    /// Return the last configuration of a log that begins with this one.
    pub fn after(self, log: &[Entry]) -> Self {
        log.iter().rev().find_map(|entry| entry.members.as_ref()).map_or(self, Sets::of)
    }

    pub fn all_voters(self) -> Set {
        self.voters | self.outgoing
    }

    pub fn members(self) -> Set {
        self.all_voters() | self.learners
    }

    pub fn is_quorum(self, servers: Set) -> bool {
        let is_majority = |of: Set| 2 * (servers & of).count_ones() > of.count_ones();
        is_majority(self.voters) && (self.outgoing == 0 || is_majority(self.outgoing))
    }

    /// Return whether a quorum of this configuration can be disjoint from a quorum of another one.
    pub fn can_bypass(self, other: Sets) -> bool {
        self != other && (0..=self.all_voters()).any(|side| self.is_quorum(side) && other.is_quorum(!side))
    }
}

/// What a server has reported after its last event.
#[derive(Default)]
pub struct Seen {
    pub state: State,
    pub log: Vec<Entry>,
    pub applied: u64,
    pub pending: usize,
    pub is_up: bool,
    /// The last configuration in the log, and the one that the server reports.
    pub latest: Sets,
    pub in_use: Sets,
    /// The index up to which the server may have compacted its log.
    pub snapshot: u64,
}

impl Seen {
    pub fn last_term(&self) -> u64 {
        self.log.last().map_or(0, |entry| entry.term)
    }
}

/// The names of the messages, in the order of the bits of the operation "hold".
const MESSAGE_TYPES: [&str; 11] = [
    "RequestVote",
    "RequestVoteResponse",
    "PreVote",
    "PreVoteResponse",
    "AppendEntries",
    "AppendEntriesResponse",
    "Heartbeat",
    "HeartbeatResponse",
    "InstallSnapshot",
    "TimeoutNow",
    "Other",
];

/// Describes a sent message. It is the one at `position` among those that the event `source` has sent to its receiver.
pub struct Letter {
    pub from: usize,
    pub to: usize,
    source: usize,
    position: usize,
    pub kind: usize,
    /// The name of a message of the type "Other".
    pub what: String,
    pub term: u64,
    /// For entries, the index before them, and for a snapshot, its last index.
    pub log_index: Option<u64>,
    pub is_ok: bool,
    is_delivered: bool,
}

impl Letter {
    pub fn is_vote_request(&self) -> bool {
        matches!(MESSAGE_TYPES[self.kind], "RequestVote" | "PreVote")
    }

    fn carries_log(&self) -> bool {
        self.log_index.is_some()
    }

    pub fn is_from_leader(&self) -> bool {
        self.carries_log() || MESSAGE_TYPES[self.kind] == "Heartbeat"
    }
}

/// Return the position of a message's type in `MESSAGE_TYPES`, whether it is a positive response, and its other name.
fn classify(body: Body) -> (usize, bool, String) {
    let (kind, is_ok) = match body {
        Body::RequestVote { .. } => (0, false),
        Body::RequestVoteResponse { granted, .. } => (1, granted),
        Body::PreVote { .. } => (2, false),
        Body::PreVoteResponse { granted, .. } => (3, granted),
        Body::AppendEntries { .. } => (4, false),
        Body::AppendEntriesResponse { success, .. } => (5, success),
        Body::Heartbeat { .. } => (6, false),
        Body::HeartbeatResponse => (7, false),
        Body::InstallSnapshot { .. } => (8, false),
        Body::TimeoutNow => (9, false),
        Body::Fetch { .. } => return (10, false, "Fetch".into()),
        Body::Other { what, .. } => return (10, false, what),
    };
    (kind, is_ok, String::new())
}

/// Return whether a tick has fired the election timer of a server that had this role and term.
/// Merely resending a vote request does not count.
fn has_timed_out(role: &str, term: u64, after: &State, sent: &[Letter]) -> bool {
    match (role, after.role) {
        ("leader", now) => now != "leader",
        ("candidate", "candidate") if term == after.term => {
            sent.iter().any(|letter| MESSAGE_TYPES[letter.kind] == "PreVote")
        }
        (_, now) => {
            let is_new_role = now != role && (role, now) != ("candidate", "leader");
            (now != "follower" && (is_new_role || term != after.term)) || sent.iter().any(Letter::is_vote_request)
        }
    }
}

pub struct World<'a, S: Server> {
    pub library: &'a Library,
    pub tape: &'a Request,
    members: Vec<Member<S>>,
    pub seen: Vec<Seen>,
    pub everyone: Set,
    pub paused: Set,
    pub failed: Set,
    pub clocks: Clocks,
    /// Whether all clocks tick together: in a run with ticks, and in the liveness test if the library owns its timers.
    pub has_ticks: bool,
    /// Whether a clock has stood still or run alone, which no lease survives.
    has_unbounded_drift: bool,

    messages: Vec<S::Message>,
    pub letters: Vec<Letter>,
    pub waiting: Vec<usize>,
    /// For each link, 1 more than the id of its last delivered message.
    last_arrived: [[usize; MAX_SERVERS]; MAX_SERVERS],

    pub steps: usize,
    pub last_server: Option<usize>,
    /// The last request, or the type of the message that it delivered.
    pub last_input: String,
    /// The milestones that the last event has reached.
    pub milestones: usize,
    pub has_changed: bool,
    pub crash_countdown: usize,
    pub crash_after: i64,
    pub events: Option<Vec<Value>>,
    pub monitors: Monitors,
}

impl<'a, S: Server> World<'a, S> {
    pub fn new(library: &'a Library, tape: &'a Request, with_events: bool) -> Self {
        let max_drift = library.clock.map_or(0.0, |clock| clock.max_drift);
        World {
            library,
            tape,
            members: Vec::new(),
            seen: Vec::new(),
            everyone: (1 << (tape.servers.len() + tape.spares.len())) - 1,
            paused: 0,
            failed: 0,
            clocks: Clocks { allowance: ((1.0 + max_drift) * UNITS_PER_TICK as f64) as i64, ..Clocks::default() },
            has_ticks: tape.ticks,
            has_unbounded_drift: false,
            messages: Vec::new(),
            letters: Vec::new(),
            waiting: Vec::new(),
            last_arrived: Default::default(),
            steps: 0,
            last_server: None,
            last_input: String::new(),
            milestones: 0,
            has_changed: false,
            crash_countdown: 0,
            crash_after: 0,
            events: with_events.then(Vec::new),
            monitors: Monitors::new(tape),
        }
    }

    pub fn start(&mut self, members: Vec<Member<S>>) -> Watched<()> {
        self.members = members;
        for server in 0..self.members.len() {
            self.seen.push(Seen::default());
            let host = self.members[server].take(&restart(), None);
            self.note(server, &restart(), host)?;
        }
        Ok(())
    }

    /// A library that has failed may panic again when it is dropped.
    pub fn discard(&mut self) {
        for member in self.members.drain(..) {
            _ = catch_unwind(AssertUnwindSafe(|| drop(member)));
        }
    }

    pub fn can(&self, capability: &str) -> bool {
        self.library.can.contains(&capability)
    }

    pub fn has_unapplied(&self, server: usize) -> bool {
        self.tape.lagging_apply && self.seen[server].applied < self.seen[server].state.commit
    }

    fn network(&self) -> &str {
        self.tape.network.as_deref().unwrap_or(self.library.network)
    }

    pub fn may_arrive(&self, id: usize) -> bool {
        let letter = &self.letters[id];
        match self.network() {
            "duplicating" => true,
            "unordered" => !letter.is_delivered,
            _ => id >= self.last_arrived[letter.from][letter.to],
        }
    }

    fn is_possible(&self, action: &str, server: usize) -> bool {
        let (queue, has_ticks) = (&self.members[server].queue, self.has_ticks);
        if has(self.paused, server) != (action == "resume") || self.seen[server].is_up == (action == "restart") {
            return false;
        }
        let is_allowed = match action {
            "deliver" | "propose" | "crash" | "restart" | "resume" => true,
            "timeout" | "heartbeat" => !has_ticks,
            "check_quorum" => !has_ticks && self.can(action),
            "tick" => has_ticks && self.clocks.may_tick(server),
            "pause" => has_ticks,
            "read" => self.can(action) && (self.can("lease_free_reads") || !self.has_unbounded_drift),
            "apply" => self.has_unapplied(server),
            "sync" => queue.stored < queue.writes.len(),
            "complete" => !queue.writes.is_empty(),
            "fail" if queue.writes.is_empty() => self.tape.pending_writes && self.can("blocking_writes"),
            "fail" => queue.stored == 0,
            _ => self.can(action),
        };
        let is_supported = self.library.unsupported.iter().all(|(name, _)| *name != action);
        is_allowed && (is_supported || self.is_made_of_ticks(action))
    }

    fn is_made_of_ticks(&self, action: &str) -> bool {
        matches!(action, "timeout" | "heartbeat") && self.can("own_timers")
    }

    pub fn request(&mut self, action: &str, server: usize) -> Watched<bool> {
        self.execute(server, Request::to(action))
    }

    /// Execute an event, if it is possible now.
    pub fn execute(&mut self, server: usize, mut request: Request) -> Watched<bool> {
        if !self.is_possible(&request.r#do, server) {
            return Ok(false);
        }
        self.steps += 1;
        self.monitors.operation_events += 1;
        (self.last_server, self.milestones, self.has_changed) = (Some(server), 0, false);
        self.last_input.clone_from(&request.r#do);
        match request.r#do.as_str() {
            "deliver" => MESSAGE_TYPES[self.letters[request.message].kind].clone_into(&mut self.last_input),
            "propose" => request.value = format!("w{}", self.steps),
            "read" => request.read = Some(format!("r{}", self.steps)),
            _ => {}
        }
        let is_made_of_ticks = self.is_made_of_ticks(&request.r#do);
        self.has_unbounded_drift |= is_made_of_ticks || request.r#do == "pause";
        let may_crash = !matches!(request.r#do.as_str(), "crash" | "restart" | "pause" | "resume");
        if self.crash_countdown > 0 && may_crash && !is_made_of_ticks {
            self.crash_countdown -= 1;
            request.crash_after = (self.crash_countdown == 0).then_some(self.crash_after);
        }
        self.record(server, &request);
        if matches!(request.r#do.as_str(), "pause" | "resume") {
            self.paused ^= 1 << server;
            self.clocks.set_running(server, !has(self.paused, server));
        } else if is_made_of_ticks {
            self.tick_until_timer(server, &request.r#do)?;
        } else if let Some(host) = self.take(server, &request)? {
            self.note(server, &request, host)?;
        }
        Ok(true)
    }

    /// Advance one server's clock alone, for a heartbeat interval or until its election timer fires.
    fn tick_until_timer(&mut self, server: usize, timer: &str) -> Watched<()> {
        let clock = self.library.clock.expect("a library that owns its timers has a clock");
        let ticks = match (timer, self.seen[server].state.role) {
            ("heartbeat", _) => clock.heartbeat_ticks,
            (_, "leader") => clock.max_election_ticks,
            _ => MAX_AWAITED_TIMEOUTS * clock.max_election_ticks,
        };
        let tick = Request::to("tick");
        for _ in 0..ticks {
            let (role, term) = (self.seen[server].state.role, self.seen[server].state.term);
            let (sent, milestones, has_changed) = (self.letters.len(), self.milestones, self.has_changed);
            let Some(mut host) = self.take(server, &tick)? else { break };
            self.post(server, &mut host)?;
            self.look(server, &tick, &host, self.letters.len() > sent)?;
            self.milestones |= milestones;
            self.has_changed |= has_changed;
            if has_timed_out(role, term, &self.seen[server].state, &self.letters[sent..]) {
                break;
            }
        }
        Ok(())
    }

    /// Give a server an input. If it stops after a failed write, which is allowed, note a crash and return None.
    fn take(&mut self, server: usize, request: &Request) -> Watched<Option<Host<S>>> {
        let message = (request.r#do == "deliver").then(|| &self.messages[request.message]);
        let member = &mut self.members[server];
        self.failed |= Set::from(request.r#do == "fail") << server;
        if !has(self.failed, server) {
            return Ok(Some(member.take(request, message)));
        }
        if let Ok(host) = catch_unwind(AssertUnwindSafe(|| member.take(request, message))) {
            return Ok(Some(host));
        }
        forget_panics();
        let crash = Request::to("crash");
        self.record(server, &crash);
        let host = self.members[server].take(&crash, None);
        self.note(server, &crash, host)?;
        Ok(None)
    }

    /// Keep the results of an event.
    fn note(&mut self, server: usize, request: &Request, mut host: Host<S>) -> Watched<()> {
        match request.r#do.as_str() {
            "restart" => self.clocks.set_running(server, true),
            "tick" => self.clocks.tick(server),
            "compact" => self.seen[server].snapshot = self.seen[server].applied,
            "deliver" => self.note_arrival(request.message),
            _ => {}
        }
        let has_sent = !host.sent.is_empty();
        self.post(server, &mut host)?;
        if request.r#do != "crash" && request.crash_after.is_none() {
            return self.look(server, request, &host, has_sent);
        }
        self.members[server].stop();
        self.clocks.set_running(server, false);
        self.failed &= !(1 << server);
        (self.seen[server].is_up, self.seen[server].pending) = (false, 0);
        Ok(())
    }

    fn note_arrival(&mut self, id: usize) {
        let letter = &mut self.letters[id];
        letter.is_delivered = true;
        self.last_arrived[letter.from][letter.to] = id + 1;
        if self.network() == "fifo" {
            self.waiting = self.waiting.iter().copied().filter(|&id| self.may_arrive(id)).collect();
        }
    }

    /// Put the messages of a server's last step on the network.
    fn post(&mut self, from: usize, host: &mut Host<S>) -> Watched<()> {
        let mut positions = [0; MAX_SERVERS];
        for of_earlier_tick in self.letters.iter().rev().take_while(|letter| letter.source == self.steps) {
            positions[of_earlier_tick.to] += 1;
        }
        for (receiver, message) in host.sent.drain(..) {
            let to = (receiver as usize).wrapping_sub(1);
            assert!(to < self.members.len(), "a message is addressed to an unknown server");
            let (term, body) = S::describe(&message);
            let log_index = match body {
                Body::AppendEntries { prev_index: index, .. } | Body::InstallSnapshot { index, .. } => Some(index),
                _ => None,
            };
            let (kind, is_ok, what) = classify(body);
            let (source, position) = (self.steps, positions[to]);
            self.waiting.push(self.letters.len());
            self.letters.push(Letter {
                from,
                to,
                source,
                position,
                kind,
                what,
                term,
                log_index,
                is_ok,
                is_delivered: false,
            });
            self.messages.push(message);
            positions[to] += 1;
            if MESSAGE_TYPES[kind] == "AppendEntries" {
                self.monitors.check_leader(from, term)?;
            }
        }
        Ok(())
    }

    /// Ask a server for its state after an event, and for its log only if that may have changed.
    fn look(&mut self, server: usize, request: &Request, host: &Host<S>, has_sent: bool) -> Watched<()> {
        let (action, reports_applied) = (request.r#do.as_str(), self.can("applied"));
        let (member, seen) = (&mut self.members[server], &mut self.seen[server]);
        let before = std::mem::replace(&mut seen.state, member.server.state());
        let now = &seen.state;
        (seen.is_up, seen.pending) = (true, member.queue.writes.len());
        let is_elected = now.role == "leader" && (before.role != "leader" || before.term != now.term);
        self.milestones = ELECTION * usize::from(is_elected)
            + APPEND * usize::from(now.last != before.last)
            + COMMIT * usize::from(now.commit != before.commit);
        self.has_changed = self.milestones != 0 || now.term != before.term || now.role != before.role;
        let letter = (action == "deliver").then(|| &self.letters[request.message]);
        if self.has_changed
            || matches!(action, "restart" | "complete" | "fail")
            || letter.is_some_and(Letter::carries_log)
        {
            seen.log = member.server.log();
            member.configurations.resolve_log(&mut seen.log);
            seen.latest = self.monitors.first_members.after(&seen.log);
            self.monitors.check_log(server, seen, is_elected)?;
        }
        seen.in_use = seen.state.members.as_ref().map_or(seen.latest, Sets::of);
        if !reports_applied {
            seen.applied = seen.state.commit;
        } else if action == "restart" || seen.applied != seen.state.commit {
            let applied = member.server.applied();
            self.monitors.check_machine(&applied)?;
            seen.applied = applied.len() as u64;
        }
        self.monitors.check_step(server, request, &before, &seen.state, &host.answers)?;
        self.monitors.check_writes(&host.acknowledged, &seen.log)?;
        self.monitors.note_step(server, action, letter, &before, &self.seen, has_sent);
        Ok(())
    }

    fn record(&mut self, server: usize, request: &Request) {
        let Some(events) = &mut self.events else { return };
        let text = |value: &str| (!value.is_empty()).then(|| value.to_string());
        let mut event = json!({
            "number": self.steps, "do": request.r#do, "server": name_of(server), "member": text(&request.member),
            "to": text(&request.to), "add": request.add, "remove": request.remove, "crash_after": request.crash_after,
            "hears_leader": request.hears_leader,
        });
        if request.r#do == "deliver" {
            let letter = &self.letters[request.message];
            event["sender"] = name_of(letter.from).into();
            event["source"] = letter.source.into();
            event["position"] = letter.position.into();
            event["message_type"] = MESSAGE_TYPES[letter.kind].into();
        }
        events.push(event);
    }
}

const UNITS_PER_TICK: i64 = 1_000_000;

/// Keeps the running clocks within their drift, as raftproof/judging/adapter/clocks.py explains.
#[derive(Default)]
pub struct Clocks {
    /// The servers whose clocks run, sorted by their last tick.
    pub order: Vec<usize>,
    leads: [[i64; MAX_SERVERS]; MAX_SERVERS],
    allowance: i64,
}

impl Clocks {
    fn may_tick(&self, server: usize) -> bool {
        self.order.iter().all(|&other| self.leads[server][other] < self.allowance)
    }

    fn tick(&mut self, server: usize) {
        self.order.retain(|&other| other != server);
        for &other in &self.order {
            self.leads[server][other] += UNITS_PER_TICK;
            self.leads[other][server] = (self.leads[other][server] - self.allowance).max(0);
        }
        self.order.push(server);
    }

    fn set_running(&mut self, server: usize, is_running: bool) {
        self.order.retain(|&other| other != server);
        self.order.extend(is_running.then_some(server));
        for other in 0..MAX_SERVERS {
            (self.leads[server][other], self.leads[other][server]) = (0, 0);
        }
    }
}
