package main

import (
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// uses are the choices that the library's documentation leaves to an application. They are off by default, and
// tests/system/adapters/test_etcd_uses.py explains each one.
const uses = "initial-snapshot,no-hard-state,initial-state,skip-bootstrap,join-from-snapshot,cancel,reject,update-node," +
	"mixed-proposals,no-validation,applied,lazy-sync,torn-writes,parallel-writes,early-advance,async-writes," +
	"newer-snapshots,slow-snapshots,limits,no-forwarding,lease-reads,node"

// configure sets the options of the library that the chosen uses need.
func (s *simulation) configure() {
	c := &s.config
	c.AsyncStorageWrites = s.with["async-writes"]
	c.DisableProposalForwarding = s.with["no-forwarding"]
	c.DisableConfChangeValidation = s.with["no-validation"]
	if s.with["lease-reads"] {
		c.ReadOnlyOption, c.CheckQuorum = raft.ReadOnlyLeaseBased, true
	}
	if s.with["limits"] {
		c.MaxSizePerMsg, c.MaxInflightBytes, c.MaxInflightMsgs = 32, 32, 2
		c.MaxCommittedSizePerReady, c.MaxUncommittedEntriesSize = 1, 30
	}
}

// startMember starts one of the initial members.
func (s *simulation) startMember(peers []raft.Peer) {
	var voters []uint64
	for _, peer := range peers {
		voters = append(voters, peer.ID)
	}
	switch {
	case s.with["initial-snapshot"] && s.with["no-hard-state"]:
		s.join(diskWith(newSnapshot(2, 1, wrap(pb.ConfState{Voters: voters})), 0))
	case s.with["initial-snapshot"]:
		s.join(diskWith(newSnapshot(10, 5, wrap(pb.ConfState{Voters: voters})), 5))
	case s.with["initial-state"]:
		s.firstVoters = voters
		s.join(newDisk(voters))
	default:
		must(s.join(newDisk(nil)).node.Bootstrap(peers))
	}
}

// joinersDisk returns the disk of a server that is added later.
func (s *simulation) joinersDisk() *disk {
	if s.with["join-from-snapshot"] {
		if donor := s.any(func(x *server) bool { return x.disk.snapshotIndex() > 0 }); donor != nil {
			return diskWith(donor.disk.snapshot(), get(donor.disk.snapshot().Metadata.Term))
		}
	}
	return newDisk(s.firstVoters)
}

func newSnapshot(index, term uint64, members confState) raftSnapshot {
	return wrap(pb.Snapshot{Metadata: wrap(pb.SnapshotMetadata{Index: wrap(index), Term: wrap(term), ConfState: members})})
}

func diskWith(snapshot raftSnapshot, term uint64) *disk {
	d := newDisk(nil)
	d.write(raft.Ready{Snapshot: snapshot, HardState: wrap(pb.HardState{Term: wrap(term)})})
	return d
}

// decide returns the change that the application passes to ApplyConfChange, or nil if it makes no such call. The
// decision depends only on the entry, so all servers make the same one.
func (s *server) decide(entry raftEntry, change pb.ConfChangeI) pb.ConfChangeI {
	v2 := change.AsV2()
	index := get(entry.Index)
	switch {
	case get(entry.Term) == 1 && s.with["skip-bootstrap"]:
		return nil
	case get(entry.Term) == 1 || len(v2.Changes) == 0:
		return change
	case s.with["reject"] && index%3 == 0:
		return nil
	case s.with["cancel"] && index%3 == 1:
		// Only the last parts are cancelled, because a removal may rely on an addition before it.
		for i := int(index) % len(v2.Changes); i < len(v2.Changes); i++ {
			v2.Changes[i] = newSingleChange(get(v2.Changes[i].Type), 0)
		}
		return v2
	}
	return change
}

// hasUnappliedChange tells whether a change may be pending. Without validation, the application must check this itself.
func (s *server) hasUnappliedChange() bool {
	return s.hasReady() || len(s.toAppend) > 0 || slices.ContainsFunc(s.disk.entries(), func(entry raftEntry) bool {
		return get(entry.Index) > s.applied && get(entry.Type) != pb.EntryNormal
	})
}

// proposeChange proposes a change, alone or between two writes.
func (s *simulation) proposeChange(leader *server, change pb.ConfChangeI) bool {
	if !s.with["mixed-proposals"] {
		return leader.node.ProposeConfChange(change) == nil && s.afterwards(leader)
	}
	kind, data, err := pb.MarshalConfChange(change)
	must(err)
	entries := []raftEntry{wrap(pb.Entry{}), wrap(pb.Entry{Type: wrap(kind), Data: data}), wrap(pb.Entry{})}
	message := wrap(pb.Message{Type: wrap(pb.MsgProp), From: wrap(leader.id), Entries: entries[s.random.Intn(2):]})
	return leader.node.Step(message) == nil && s.afterwards(leader)
}

// enqueue hands the local messages of a Ready to the storage threads, and returns the messages for other servers.
func (s *server) enqueue(ready raft.Ready) (outgoing []raftMessage) {
	for _, message := range ready.Messages {
		switch get(message.To) {
		case raft.LocalAppendThread:
			s.toAppend = append(s.toAppend, copied(message))
		case raft.LocalApplyThread:
			s.toApply = append(s.toApply, copied(message))
		default:
			outgoing = append(outgoing, message)
		}
	}
	return outgoing
}

// runAppendThread completes the oldest pending write of some server.
func (s *simulation) runAppendThread() bool {
	server := s.any(func(x *server) bool { return len(x.toAppend) > 0 })
	if server == nil {
		return false
	}
	write := server.toAppend[0]
	server.toAppend = server.toAppend[1:]
	server.persist(contentsOf(toPointer(write)))
	for _, response := range write.Responses {
		if get(response.To) == server.id {
			_ = server.node.Step(response)
		} else {
			s.transmit([]raftMessage{response})
		}
	}
	return s.afterwards(server)
}

func (s *simulation) runApplyThread() bool {
	server := s.any(func(x *server) bool { return len(x.toApply) > 0 })
	if server == nil {
		return false
	}
	server.applyQueued()
	return s.afterwards(server)
}

func (s *server) applyQueued() {
	for _, batch := range s.toApply {
		s.apply(batch.Entries)
		for _, response := range batch.Responses {
			_ = s.node.Step(response)
		}
	}
	s.toApply = nil
}

// catchUp precedes a campaign or the proposal of a change. After an early Advance, the library cannot know that a
// change is still unapplied, so the application has to wait for it.
func (s *server) catchUp() {
	if s.with["early-advance"] {
		s.applyQueued()
	}
}

// interruptWrite does the part of a Ready that precedes a crash.
func (s *simulation) interruptWrite(server *server) {
	ready := server.ready
	if s.with["async-writes"] || !raft.IsEmptySnap(ready.Snapshot) {
		return
	}
	if s.with["parallel-writes"] && server.isLeader() && ready.SoftState == nil {
		for _, message := range ready.Messages {
			if get(message.Type) == pb.MsgApp {
				s.transmit([]raftMessage{message})
			}
		}
	}
	if s.with["torn-writes"] { // Entries are written first, so the HardState is lost.
		server.previous = nil
		must(server.disk.Append(ready.Entries[:s.random.Intn(len(ready.Entries)+1)]))
	}
}

// refreshSnapshot replaces the snapshot in a message by the sender's current state, as etcd's server does.
func (s *simulation) refreshSnapshot(message *pb.Message) {
	sender := s.byID(get(message.From))
	if sender == nil || !sender.isLeader() || get(sender.node.BasicStatus().Term) != get(message.Term) {
		return
	}
	term, err := sender.disk.Term(sender.applied)
	must(err)
	message.Snapshot = toPointer(newSnapshot(sender.applied, term, sender.configuration))
	sender.node.ReportSnapshot(get(message.To), raft.SnapshotFinish)
}
