package main

import (
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// With AsyncStorageWrites, the library asks for each write by a message, which has the responses that must wait for it.
// The kit's queue of writes stands for the thread that appends. Entries are applied at once.

func (a *adapter) workAsynchronously() {
	for a.node.HasReady() {
		ready := a.node.Ready()
		a.observeReady(raft.Ready{ReadStates: ready.ReadStates})
		var held []pb.Message
		for _, message := range ready.Messages {
			switch {
			case message.Type == pb.MsgStorageAppend:
				a.beginWrite(message)
			case message.Type == pb.MsgStorageApply:
				committed := raft.Ready{CommittedEntries: message.Entries}
				a.apply(committed)
				a.observeReady(committed)
				a.respond(message.Responses)
			case message.Type == pb.MsgVote && a.settings.holdsVoteRequests:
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
}

func (a *adapter) beginWrite(write pb.Message) {
	if write.Snapshot != nil {
		a.log, a.configuration = entriesIn(*write.Snapshot), write.Snapshot.Metadata.ConfState
		a.pendingSnapshots++
	}
	if len(write.Entries) > 0 {
		a.log = slices.Concat(a.log[:write.Entries[0].Index-1], entriesOf(write.Entries))
	}
	write.Responses = slices.Clone(write.Responses)
	a.host.Write(&write)
	a.respond(a.fault.takeEarlyResponses(a.id, &write))
}

func (a *adapter) respond(responses []pb.Message) {
	for _, response := range responses {
		if response.To == a.id {
			_ = a.node.Step(response)
		} else {
			a.send(response)
		}
	}
}

func (a *adapter) Store(write any) {
	m := write.(*pb.Message)
	ready := raft.Ready{Entries: m.Entries, HardState: pb.HardState{Term: m.Term, Vote: m.Vote, Commit: m.Commit}}
	if m.Snapshot != nil {
		ready.Snapshot = *m.Snapshot
	}
	a.disk.write(ready)
}

func (a *adapter) Written(write any) {
	m := write.(*pb.Message)
	if m.Snapshot != nil {
		a.applied = m.Snapshot.Metadata.Index
		a.pendingSnapshots--
		a.observeReady(raft.Ready{Snapshot: *m.Snapshot})
	}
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
