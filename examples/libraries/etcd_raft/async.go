package main

import (
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// With AsyncStorageWrites, the library asks for each write by a message, which has the responses that must wait for it.
// The kit's queue of writes stands for the thread that appends. The queue "unapplied" stands for the thread that applies.

func (a *adapter) handleAsynchronously(ready raft.Ready) {
	var held []raftMessage
	for _, message := range ready.Messages {
		switch {
		case get(message.Type) == pb.MsgStorageAppend:
			a.beginWrite(toPointer(message))
		case get(message.Type) == pb.MsgStorageApply && a.host.LaggingApply:
			a.unapplied = append(a.unapplied, message)
		case get(message.Type) == pb.MsgStorageApply:
			a.execute(message.Entries)
			a.respond(message.Responses)
		case get(message.Type) == pb.MsgVote && a.holdsVoteRequests:
			held = append(held, message)
		default:
			a.send(message)
		}
	}
	// The library lets these leave before the candidate's term is on its disk. A crash may then repeat the term.
	if held != nil {
		a.host.Write(&pb.Message{Responses: held})
	}
}

func (a *adapter) Apply() {
	if len(a.unapplied) == 0 {
		return
	}
	a.seedTimeouts()
	batch := a.unapplied[0]
	a.unapplied = a.unapplied[1:]
	a.execute(batch.Entries)
	a.respond(batch.Responses)
	a.work()
}

func (a *adapter) beginWrite(write *pb.Message) {
	if write.Snapshot != nil {
		a.log = entriesIn(fromPointer(write.Snapshot))
		a.pendingSnapshots++
		// The snapshot supersedes the waiting entries. The library already uses the snapshot's configuration, so an
		// older membership change must not be applied on top of it.
		for _, batch := range a.unapplied {
			a.respond(batch.Responses)
		}
		a.unapplied = nil
	}
	if len(write.Entries) > 0 {
		a.log = slices.Concat(a.log[:get(write.Entries[0].Index)-1], entriesOf(write.Entries))
	}
	write.Responses = slices.Clone(write.Responses)
	a.host.Write(write)
	a.respond(a.fault.takeEarlyResponses(a.id, write))
}

func (a *adapter) respond(responses []raftMessage) {
	for _, response := range responses {
		if get(response.To) == a.id {
			_ = a.node.Step(response)
		} else {
			a.send(response)
		}
	}
}

func (a *adapter) Store(write any) { a.disk.write(contentsOf(write.(*pb.Message))) }

// contentsOf returns what a MsgStorageAppend asks to be written.
func contentsOf(m *pb.Message) raft.Ready {
	ready := raft.Ready{Entries: m.Entries, HardState: wrap(pb.HardState{Term: m.Term, Vote: m.Vote, Commit: m.Commit})}
	if m.Snapshot != nil {
		ready.Snapshot = fromPointer(m.Snapshot)
	}
	ready.MustSync = len(m.Responses) > 0
	return ready
}

func (a *adapter) Written(write any) {
	m := write.(*pb.Message)
	if m.Snapshot != nil {
		a.pendingSnapshots--
		a.restore(fromPointer(m.Snapshot))
	}
	a.seedTimeouts()
	a.respond(m.Responses)
	a.respond(a.fault.takeLaterResponses(m, a.host.Pending()))
	a.work()
}

// Failed stops the server, as etcd does.
func (a *adapter) Failed(writes []any) {
	if a.fault != ignoredFailure {
		panic("a write has failed")
	}
	for _, write := range writes {
		a.Written(write)
	}
}
