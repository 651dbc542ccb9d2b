// Command stale_read shows a stale linearizable read in go.etcd.io/raft/v3 v3.6.0. It needs nothing of raftproof.
//
// A leader of two voters removes itself. With the default StepDownOnRemoval = false, it stays a leader. Its
// configuration has one voter, so it answers ReadIndex without asking anybody, although that voter is another server.
package main

import (
	"flag"
	"fmt"
	"io"
	"log"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

type server struct {
	*raft.RawNode
	disk  *raft.MemoryStorage
	reads []raft.ReadState
}

func main() {
	stepDown := flag.Bool("step-down-on-removal", false, "set Config.StepDownOnRemoval")
	flag.Parse()
	one, two := newServer(1, *stepDown), newServer(2, *stepDown)

	must(one.Campaign())
	settle(one, two)
	must(one.ProposeConfChange(pb.ConfChange{Type: pb.ConfChangeRemoveNode, NodeID: 1}))
	settle(one, two)

	// From here on, the two servers cannot reach each other.
	must(two.Campaign())
	two.work()
	must(two.Propose([]byte("x = 1")))
	two.work()
	fmt.Println("server 2 has committed a write at index", two.Status().Commit)

	one.ReadIndex([]byte("read x"))
	one.work()
	if len(one.reads) == 0 {
		fmt.Println("server 1 answers no read")
	}
	for _, read := range one.reads {
		fmt.Println("server 1 answers a later read at index", read.Index)
	}
}

func newServer(id uint64, stepDown bool) *server {
	disk := raft.NewMemoryStorage()
	first := pb.SnapshotMetadata{Index: 1, Term: 1, ConfState: pb.ConfState{Voters: []uint64{1, 2}}}
	must(disk.ApplySnapshot(pb.Snapshot{Metadata: first}))
	must(disk.SetHardState(pb.HardState{Term: 1, Commit: 1}))
	node, err := raft.NewRawNode(&raft.Config{
		ID: id, ElectionTick: 10, HeartbeatTick: 1, Storage: disk, MaxSizePerMsg: 1 << 20, MaxInflightMsgs: 8,
		ReadOnlyOption: raft.ReadOnlySafe, CheckQuorum: true, StepDownOnRemoval: stepDown,
		Logger: &raft.DefaultLogger{Logger: log.New(io.Discard, "", 0)},
	})
	must(err)
	return &server{RawNode: node, disk: disk}
}

// work writes and applies all that is ready, and returns the messages to send.
func (s *server) work() (sent []pb.Message) {
	for s.HasReady() {
		ready := s.Ready()
		must(s.disk.Append(ready.Entries))
		if !raft.IsEmptyHardState(ready.HardState) {
			must(s.disk.SetHardState(ready.HardState))
		}
		for _, entry := range ready.CommittedEntries {
			if entry.Type == pb.EntryConfChange {
				var change pb.ConfChange
				must(change.Unmarshal(entry.Data))
				s.ApplyConfChange(change)
			}
		}
		sent, s.reads = append(sent, ready.Messages...), append(s.reads, ready.ReadStates...)
		s.Advance(ready)
	}
	return sent
}

// settle delivers messages between the servers 1 and 2 until there are none.
func settle(servers ...*server) {
	for waiting := servers[0].work(); len(waiting) > 0; waiting = waiting[1:] {
		receiver := servers[waiting[0].To-1]
		_ = receiver.Step(waiting[0]) // It refuses the responses of a removed server.
		waiting = append(waiting, receiver.work()...)
	}
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}
