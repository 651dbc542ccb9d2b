//! A removed leader answers a stale read. This needs only the library: `cargo run --example stale_read`.

use protobuf::Message as _;
use raft::eraftpb::{ConfChange, ConfChangeType, Entry, EntryType, Message};
use raft::storage::MemStorage;
use raft::{Config, RawNode};

type Node = RawNode<MemStorage>;

fn main() {
    let logger = slog::Logger::root(slog::Discard, slog::o!());
    let mut nodes = [1, 2].map(|id| {
        let storage = MemStorage::new_with_conf_state((vec![1, 2], vec![]));
        Node::new(&Config::new(id), storage, &logger).unwrap()
    });

    // Server 1 leads, and commits its own removal. It stays a leader.
    nodes[0].campaign().unwrap();
    settle(&mut nodes);
    let removal = ConfChange { change_type: ConfChangeType::RemoveNode, node_id: 1, ..Default::default() };
    nodes[0].propose_conf_change(vec![], removal).unwrap();
    settle(&mut nodes);

    // Server 2 is the only voter now.
    nodes[1].campaign().unwrap();
    nodes[1].propose(vec![], b"new".to_vec()).unwrap();
    settle(&mut nodes);
    println!("server 2 has committed a write at index {}", nodes[1].raft.raft_log.committed);

    nodes[0].read_index(b"read".to_vec());
    match nodes[0].ready().read_states().first() {
        Some(read) => println!("server 1 answers a later read at index {}", read.index),
        None => println!("server 1 answers no read"),
    }
}

fn settle(nodes: &mut [Node]) {
    while let Some(node) = nodes.iter_mut().find(|node| node.has_ready()) {
        for message in work(node) {
            let _ = nodes[message.to as usize - 1].step(message);
        }
    }
}

fn work(node: &mut Node) -> Vec<Message> {
    let mut ready = node.ready();
    node.store().wl().append(ready.entries()).unwrap();
    let mut sent = [ready.take_messages(), ready.take_persisted_messages()].concat();
    apply(node, ready.take_committed_entries());
    let mut light = node.advance(ready);
    sent.extend(light.take_messages());
    apply(node, light.take_committed_entries());
    node.advance_apply();
    sent
}

fn apply(node: &mut Node, entries: Vec<Entry>) {
    for entry in entries.iter().filter(|entry| entry.get_entry_type() == EntryType::EntryConfChange) {
        node.apply_conf_change(&ConfChange::parse_from_bytes(&entry.data).unwrap()).unwrap();
    }
}
