//! A translation of ../../stub_python/stub.py.

use kit::{Body, Clock, Disk, Entry, Host, Id, Library, Members, Server, Setup, State, Write};

#[derive(Default)]
struct Stub {
    memory: Disk,
    disk: Disk,
    commit: usize,
    applied_index: usize,
    starts: usize,
}

fn main() {
    let can = "lease_free_reads crash_after pre_vote batch hears_leader learners applied change change_voters compact read transfer \
               check_quorum apply tick pending_writes unreachable";
    let library = Library {
        network: "fifo",
        configuration_from: "appended",
        options: vec![("limit", vec![1 << 40, 1]), ("offset", vec![7, 0, -1])],
        clock: Some(Clock { heartbeat_ticks: 1, min_election_ticks: 5, max_election_ticks: 9, max_drift: 0.25 }),
        ..Library::new("stub", &Vec::from_iter(can.split(' ')))
    };
    kit::serve(library, |_| Stub::default());
}

impl Stub {
    fn record(&mut self, host: &mut Host<Self>, data: &str, members: Option<Members>) {
        self.memory.log.push(Entry { members, ..Entry::new(1, data) });
        host.write(self.memory.log.len());
    }
}

impl Server for Stub {
    type Message = u64;

    fn promises(&self, setup: &Setup) -> Vec<&'static str> {
        let appends = setup.pre_vote.then_some("append-or-refuse-writes");
        let forwards = (setup.option("offset") == 0).then_some("forward-writes");
        appends.into_iter().chain(forwards).collect()
    }
    fn start(&mut self, _: &mut Host<Self>) {
        (self.memory, self.commit, self.applied_index) = (self.disk.clone(), 0, 0);
        self.starts += 1;
    }
    fn crash(&mut self) {
        self.memory = Disk::default();
    }
    fn timeout(&mut self, host: &mut Host<Self>) {
        host.refuse("transfer");
        host.refuse("change");
        (self.memory.term, self.memory.vote) = (self.memory.term + 1, Some(host.setup.id));
        if host.may_write() {
            (self.disk.term, self.disk.vote) = (self.memory.term, self.memory.vote);
        }
        self.record(host, "timeout", None);
    }
    fn heartbeat(&mut self, host: &mut Host<Self>) {
        host.send(2, self.commit as u64);
    }
    fn propose(&mut self, host: &mut Host<Self>, value: &str) {
        let setup = host.setup.clone();
        let (batch, limit, offset) = (setup.batch.unwrap_or(0), setup.option("limit"), setup.option("offset"));
        match value {
            "panic" => panic!("the stub stops"),
            "refuse" => host.refuse(value),
            "send and refuse" => {
                self.heartbeat(host);
                host.refuse(value);
            }
            "starts" => self.record(host, &self.starts.to_string(), None),
            "setup" => self.record(host, &format!("{} {} {batch} {limit} {offset}", setup.seed, setup.pre_vote), None),
            _ => self.record(host, value, None),
        }
    }
    fn receive(&mut self, host: &mut Host<Self>, message: u64) {
        self.record(host, &format!("receive {message} {}", host.hears_leader), None);
    }
    fn change(&mut self, host: &mut Host<Self>, member: Id, to: &str) {
        self.record(host, to, Some(Members { voters: [1].into(), learners: [member].into(), ..Members::default() }));
    }
    fn change_voters(&mut self, host: &mut Host<Self>, add: &[Id], remove: &[Id]) {
        let [voters, outgoing] = [add, remove].map(|ids| ids.iter().copied().collect());
        self.record(host, "joint", Some(Members { voters, outgoing, ..Members::default() }));
    }
    fn compact(&mut self, host: &mut Host<Self>) {
        self.record(host, "compact", None);
    }
    fn transfer(&mut self, host: &mut Host<Self>, to: Id) {
        self.record(host, &format!("transfer {to}"), None);
    }
    fn unreachable(&mut self, host: &mut Host<Self>, peer: Id) {
        self.record(host, &format!("unreachable {peer}"), None);
    }
    fn check_quorum(&mut self, host: &mut Host<Self>) {
        self.record(host, "check_quorum", None);
    }
    fn read(&mut self, host: &mut Host<Self>, name: &str) {
        match name {
            "r13" => host.refuse(name),
            _ => host.answer(name, self.applied_index),
        }
    }
    fn tick(&mut self, host: &mut Host<Self>) {
        if host.setup.ticks {
            self.record(host, "tick", None);
        }
    }
    fn apply(&mut self, _: &mut Host<Self>) {
        self.applied_index = self.commit.min(self.applied_index + 1);
    }
    fn store(&mut self, index: &Write) {
        self.disk.log.push(self.memory.log[index.downcast_ref::<usize>().unwrap() - 1].clone());
    }
    fn written(&mut self, host: &mut Host<Self>, index: Write) {
        self.commit = *index.downcast().unwrap();
        if !host.setup.lagging_apply {
            self.applied_index = self.commit;
        }
        self.heartbeat(host);
    }
    fn failed(&mut self, _: &mut Host<Self>, writes: Vec<Write>) {
        assert!(writes.len() != 1, "the stub stops");
        self.memory.log.truncate(self.memory.log.len() - writes.len());
    }
    fn disk(&self) -> Disk {
        self.disk.clone()
    }
    fn state(&self) -> State {
        let Disk { term, vote, ref log } = self.memory;
        State { term, vote, role: "follower", commit: self.commit as u64, last: log.len() as u64, ..State::default() }
    }
    fn log(&self) -> Vec<Entry> {
        self.memory.log.clone()
    }
    fn applied(&self) -> Vec<Entry> {
        self.memory.log[..self.applied_index].into()
    }
    fn describe(commit: &u64) -> (u64, Body) {
        (1, Body::Heartbeat { commit: *commit })
    }
}
