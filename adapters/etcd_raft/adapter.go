package main

import (
	"encoding/json"
	"maps"
	"reflect"
	"runtime/debug"
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"raftproof/kit"
)

// No step depends on these fields. Followers are never ticked, and electionElapsed is set before it is read.
var leftOut = []string{
	"raft.logger", "raftLog.logger", "unstable.logger", "MemoryStorage.callStats",
	"raft.randomizedElectionTimeout", "raft.electionElapsed",
}

func library(chosen settings, injected fault, moreLeftOut []string) kit.Library[pb.Message] {
	can := []string{"run", "applied", "pre_vote", "batch", "change", "learners", "compact", "read", "transfer"}
	if chosen.checkQuorum {
		can = append(can, "check_quorum", "hears_leader")
	}
	if chosen.asyncWrites {
		can = append(can, "pending_writes")
	}
	return kit.Library[pb.Message]{
		Name: nameOf(chosen), Can: can, LeftOut: slices.Concat(leftOut, moreLeftOut),
		Essence: map[string]func(reflect.Value) any{"Inflights": usedInflights},
		New:     func(host *kit.Host[pb.Message]) kit.Server[pb.Message] { return newAdapter(host, chosen, injected) },
	}
}

// inflights is the content of a tracker.Inflights. Its limits never change.
type inflights struct {
	bytes             uint64
	indexes, payloads []uint64
}

// usedInflights leaves out the free slots of the ring buffer, whose old values would multiply the states.
func usedInflights(ring reflect.Value) any {
	number := func(name string) int { return int(ring.FieldByName(name).Int()) }
	used := inflights{bytes: ring.FieldByName("bytes").Uint()}
	for i := range number("count") {
		slot := ring.FieldByName("buffer").Index((number("start") + i) % number("size"))
		used.indexes = append(used.indexes, slot.FieldByName("index").Uint())
		used.payloads = append(used.payloads, slot.FieldByName("bytes").Uint())
	}
	return used
}

// nameOf names the library, its version and the options that are set.
func nameOf(chosen settings) string {
	name := "etcd raft"
	info, _ := debug.ReadBuildInfo()
	for _, module := range info.Deps {
		if module.Path == "go.etcd.io/raft/v3" {
			name += " " + module.Version
		}
	}
	if chosen.preVote {
		name += ", PreVote"
	}
	if chosen.checkQuorum {
		name += ", CheckQuorum"
	}
	if chosen.stepDownOnRemoval {
		name += ", StepDownOnRemoval"
	}
	if chosen.asyncWrites {
		name += ", AsyncStorageWrites"
	}
	if chosen.holdsVoteRequests {
		name += ", vote requests held"
	}
	if chosen.refusesEarlyReads {
		name += ", early reads refused"
	}
	return name
}

// An adapter is a server for raftproof. Its state machine is the list of its entries, and so is a snapshot.
type adapter struct {
	*server
	host    *kit.Host[pb.Message]
	machine []kit.Entry
	reads   map[string]uint64 // confirmed, and waiting until this index is applied
	log     []kit.Entry       // in memory: with the entries of all pending writes

	pendingSnapshots int
}

func newAdapter(host *kit.Host[pb.Message], chosen settings, injected fault) *adapter {
	chosen.preVote = chosen.preVote || host.PreVote
	if host.Batch == 1 { // The library limits bytes, not entries. Only this limit can be said in both.
		chosen.maxSizePerMessage = 0
	}
	a := &adapter{host: host}
	disk := newDisk(pb.ConfState{Voters: host.FirstMembers})
	a.server = &server{id: host.ID, settings: chosen, fault: injected, disk: disk, observe: a.observeReady}
	return a
}

func (a *adapter) Start() {
	snapshot, _ := a.disk.Snapshot()
	a.machine, a.reads = entriesIn(snapshot), map[string]uint64{}
	a.restart()
	a.log, a.pendingSnapshots = a.Disk().Log, 0
	a.work()
}

func (a *adapter) Crash() {
	a.crash()
	a.machine, a.reads, a.log = nil, nil, nil
}

// work lets the library do all its work. In the inputs below, an error of the library is a refusal, which is allowed.
func (a *adapter) work() {
	if a.settings.asyncWrites {
		a.workAsynchronously()
	} else {
		for _, message := range a.settle() {
			a.send(message)
		}
		a.log = a.Disk().Log
	}
	// A server refuses a snapshot whose members do not include it. So the application must renew its snapshot after a
	// membership change, or a new member never catches up. etcd's server makes a new one for each transfer.
	if snapshot, _ := a.disk.Snapshot(); !raft.IsEmptySnap(snapshot) {
		if snapshot.Metadata.ConfState.Equivalent(a.configuration) != nil {
			a.Compact()
		}
	}
}

func (a *adapter) send(message pb.Message) {
	a.host.Send(message.To, a.fault.onTheWay(copied(message)))
}

func (a *adapter) observeReady(ready raft.Ready) {
	if !raft.IsEmptySnap(ready.Snapshot) {
		a.machine = entriesIn(ready.Snapshot)
	}
	a.machine = append(a.machine, entriesOf(ready.CommittedEntries)...)
	for _, read := range ready.ReadStates {
		a.reads[string(read.RequestCtx)] = read.Index
	}
	for _, name := range slices.Sorted(maps.Keys(a.reads)) {
		if a.reads[name] <= a.applied {
			a.host.Answer(name, uint64(len(a.machine)))
			delete(a.reads, name)
		}
	}
}

// setElapsed sets the election timer, which is private. Ticks would start elections at random times.
func (a *adapter) setElapsed(ticks int) {
	field := reflect.ValueOf(a.node).Elem().FieldByName("raft").Elem().FieldByName("electionElapsed")
	*(*int)(field.Addr().UnsafePointer()) = ticks
}

// Timeout also makes a leader give up a transfer. With CheckQuorum, it steps down if no quorum has answered.
func (a *adapter) Timeout() {
	if a.node.BasicStatus().LeadTransferee != raft.None {
		a.setElapsed(electionTicks)
		a.node.Tick()
	} else {
		_ = a.node.Campaign()
	}
	a.work()
}

func (a *adapter) Heartbeat() {
	if !a.isLeader() {
		return
	}
	for id, progress := range a.node.Status().Progress {
		if progress.State == tracker.StateSnapshot { // etcd's transport reports this after a timeout
			a.node.ReportSnapshot(id, raft.SnapshotFailure)
		}
	}
	a.setElapsed(0)
	a.node.Tick()
	a.work()
}

// CheckQuorum lets two election timeouts pass: the first one forgets who has answered.
func (a *adapter) CheckQuorum() {
	for range 2 {
		if a.isLeader() {
			a.setElapsed(electionTicks)
			a.node.Tick()
		}
	}
	a.work()
}

func (a *adapter) Receive(m pb.Message) {
	a.fault.beforeReceiving(a.server, m)
	a.setElapsed(electionTicks)
	if a.host.HearsLeader {
		a.setElapsed(0)
	}
	if m.Type != pb.MsgReadIndex || !a.refusesReads() {
		_ = a.node.Step(copied(m))
	}
	a.work()
}

func (a *adapter) Propose(value string) {
	_ = a.node.Propose([]byte(value))
	a.work()
}

func (a *adapter) Read(name string) {
	if !a.refusesReads() {
		a.node.ReadIndex([]byte(name))
	}
	a.work()
}

// refusesReads makes the check that the library skips for a sole voter (thesis 6.4, step 1).
func (a *adapter) refusesReads() bool {
	if !a.settings.refusesEarlyReads || !a.isLeader() {
		return false
	}
	status := a.node.BasicStatus()
	return status.Commit == 0 || a.log[status.Commit-1].Term != status.Term
}

func (a *adapter) Transfer(to kit.ID) {
	a.node.TransferLeader(to)
	a.work()
}

func (a *adapter) Compact() {
	if a.canCompact() && a.pendingSnapshots == 0 {
		_, err := a.disk.CreateSnapshot(a.applied, &a.configuration, encoded(a.machine))
		must(err)
		must(a.disk.Compact(a.applied))
	}
}

// Change puts the new members into the context of the change, because the library's entry has only the difference.
// They are right if the change is appended: the library drops it unless all earlier ones are applied.
func (a *adapter) Change(member kit.ID, to string) {
	others := func(ids []kit.ID) []kit.ID {
		return slices.DeleteFunc(slices.Clone(ids), func(id kit.ID) bool { return id == member })
	}
	members := kit.Members{Voters: others(a.configuration.Voters), Learners: others(a.configuration.Learners)}
	kind := pb.ConfChangeRemoveNode
	switch to {
	case "voter":
		kind, members.Voters = pb.ConfChangeAddNode, append(members.Voters, member)
	case "learner":
		kind, members.Learners = pb.ConfChangeAddLearnerNode, append(members.Learners, member)
	}
	if a.isLeader() && len(members.Voters) > 0 { // as etcd's server, which never removes the last voter
		_ = a.node.ProposeConfChange(pb.ConfChange{Type: kind, NodeID: member, Context: encoded(members)})
		a.work()
	}
}

func (a *adapter) Applied() []kit.Entry { return a.machine }

func (a *adapter) Log() []kit.Entry { return a.log }

func (a *adapter) Disk() kit.Disk {
	hard, _, _ := a.disk.InitialState()
	snapshot, _ := a.disk.Snapshot()
	return kit.Disk{Term: hard.Term, Vote: hard.Vote, Log: append(entriesIn(snapshot), entriesOf(a.disk.entries())...)}
}

func (a *adapter) State() kit.State {
	status := a.node.BasicStatus()
	last := uint64(len(a.log))
	a.fault.lieAboutState(a.server, &status.Vote, &status.Commit, last)
	state := kit.State{
		Term: status.Term, Vote: status.Vote, Role: roles[status.RaftState], Commit: status.Commit, Last: last,
		Members: membersOf(a.configuration),
	}
	if a.isLeader() {
		state.Match = map[kit.ID]uint64{}
		a.node.WithProgress(func(id uint64, _ raft.ProgressType, progress tracker.Progress) {
			if id != a.id {
				state.Match[id] = progress.Match
			}
		})
	}
	return state
}

func (a *adapter) Describe(m pb.Message) kit.Message {
	message := messageOf(m)
	if a.fault == wrongTerm && m.Type == pb.MsgAppResp {
		message.Term++
	}
	return message
}

func encoded(value any) []byte {
	text, err := json.Marshal(value)
	must(err)
	return text
}
