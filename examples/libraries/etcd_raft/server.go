package main

import (
	"io"
	"log"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// A server is one member of a cluster: a RawNode and its disk.
type server struct {
	id       uint64
	config   raft.Config      // without the fields that differ between servers
	tracer   raft.TraceLogger // may be nil
	fault    fault
	disk     *disk
	previous *disk // what a crash would leave, if the last writes are not synced

	node          *raft.RawNode // nil while it is down
	ready         *raft.Ready   // taken from the node, but not yet on disk
	applied       uint64
	configuration confState // after the entry at applied

	with              map[string]bool // in a simulation: see uses
	toAppend, toApply []raftMessage   // in a simulation: the queues of the storage threads

	wasMember bool // since it was started
	hasLeft   bool // it was removed, and is not to be started again unless it is added again
}

// start creates the node from what is on disk. The entries after the disk's restart point are applied again.
func (s *server) start() {
	s.applied, s.configuration = s.disk.restartPoint()
	s.wasMember = false
	config := s.config
	config.ID, config.Storage, config.Applied = s.id, s.disk, s.applied
	config.Logger, config.TraceLogger = silent(), s.tracer
	node, err := raft.NewRawNode(&config)
	must(err)
	s.node = node
}

// crash loses everything that is not on disk.
func (s *server) crash() {
	s.node, s.ready, s.toAppend, s.toApply = nil, nil, nil, nil
	if s.previous != nil {
		s.disk, s.previous = s.previous, nil
	}
}

// restart starts the server again after a crash.
func (s *server) restart() {
	s.fault.beforeRestart(s)
	s.start()
}

func (s *server) isUp() bool { return s.node != nil }

func (s *server) hasReady() bool { return s.isUp() && (s.ready != nil || s.node.HasReady()) }

func (s *server) isLeader() bool {
	return s.isUp() && s.node.BasicStatus().RaftState == raft.StateLeader
}

// take takes what the node wants done from it. It tells whether there was anything.
func (s *server) take() bool {
	if !s.isUp() || s.ready != nil || !s.node.HasReady() {
		return false
	}
	ready := s.node.Ready()
	s.ready = &ready
	return true
}

// finish does what the node wants done: first to disk, and only then the messages, which it returns, may leave.
func (s *server) finish() []raftMessage {
	ready := *s.ready
	s.ready = nil
	if s.with["async-writes"] {
		return s.enqueue(ready)
	}
	s.applyQueued()
	s.persist(ready)
	// In joint consensus, an early Advance would make the leader propose the automatic leave twice.
	if s.with["early-advance"] && len(s.configuration.VotersOutgoing) == 0 {
		s.toApply = []raftMessage{wrap(pb.Message{Entries: ready.CommittedEntries})}
	} else {
		s.apply(ready.CommittedEntries)
	}
	s.node.Advance(ready)
	return ready.Messages
}

func (s *server) persist(ready raft.Ready) {
	if s.fault == unsyncedWrite && ready.MustSync {
		s.previous = s.disk.withEntries(s.disk.entries())
	}
	if s.with["lazy-sync"] {
		if ready.MustSync || !raft.IsEmptySnap(ready.Snapshot) {
			s.previous = nil
		} else if s.previous == nil {
			s.previous = s.disk.withEntries(s.disk.entries())
		}
	}
	s.disk.write(ready)
	if !raft.IsEmptySnap(ready.Snapshot) {
		s.applied, s.configuration = get(ready.Snapshot.Metadata.Index), ready.Snapshot.Metadata.ConfState
	}
}

// apply applies what is committed: only membership changes mean anything to the library.
func (s *server) apply(entries []raftEntry) {
	for _, entry := range entries {
		s.applied = get(entry.Index)
		if change, ok := membershipChange(entry); ok {
			if change = s.decide(entry, change); change != nil {
				s.configuration = fromPointer(s.node.ApplyConfChange(change))
			}
		}
	}
	if s.with["applied"] {
		s.disk.applied, s.disk.configuration = s.applied, s.configuration
	}
}

// settle takes and finishes until there is nothing more to do, and returns what is to be sent.
func (s *server) settle() []raftMessage {
	var messages []raftMessage
	for s.ready != nil || s.take() {
		messages = append(messages, s.finish()...)
	}
	return messages
}

// canCompact tells whether something is applied that is in no snapshot yet.
func (s *server) canCompact() bool { return s.applied > s.disk.snapshotIndex() }

// compact makes a snapshot of what is applied, and cuts the log off at upTo.
func (s *server) compact(upTo uint64, data []byte) {
	_, err := s.disk.CreateSnapshot(s.applied, toPointer(s.configuration), data)
	must(err)
	if first, _ := s.disk.FirstIndex(); upTo >= first {
		must(s.disk.Compact(upTo))
	}
}

// membershipChange returns the change that an entry makes to the membership, if it makes one.
func membershipChange(entry raftEntry) (pb.ConfChangeI, bool) {
	switch get(entry.Type) {
	case pb.EntryConfChange:
		var change pb.ConfChange
		must(unmarshal(entry.Data, &change))
		return &change, true
	case pb.EntryConfChangeV2:
		var change pb.ConfChangeV2
		must(unmarshal(entry.Data, &change))
		return &change, true
	}
	return nil, false
}

// copied returns a message that shares no memory with its sender, as if it had come over a wire.
func copied(message raftMessage) raftMessage {
	data, err := marshal(message)
	must(err)
	received := &pb.Message{}
	must(unmarshal(data, received))
	return fromPointer(received)
}

// A silentLogger does not even format its lines, which would take most of the time. It still panics.
type silentLogger struct{ *raft.DefaultLogger }

func (silentLogger) Infof(string, ...any)    {}
func (silentLogger) Warningf(string, ...any) {}

func silent() raft.Logger {
	return silentLogger{&raft.DefaultLogger{Logger: log.New(io.Discard, "", 0)}}
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}
