package main

import (
	"encoding/json"
	"maps"
	"runtime/debug"
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"raftproof/kit"
)

// workarounds are ways in which an application can avoid the library's known bugs.
type workarounds struct{ holdsVoteRequests, refusesEarlyReads, dropsRepeatedReads, refusesDemotions bool }

func library(config raft.Config, chosen workarounds, injected fault) kit.Library[raftMessage] {
	can := []string{
		"applied", "pre_vote", "batch", "change", "change_voters", "learners", "compact", "read", "transfer",
		"apply", "tick",
	}
	if config.CheckQuorum {
		can = append(can, "check_quorum", "hears_leader")
	}
	if config.ReadOnlyOption == raft.ReadOnlySafe {
		can = append(can, "lease_free_reads")
	}
	if config.AsyncStorageWrites {
		can = append(can, "pending_writes")
	}
	return kit.Library[raftMessage]{
		Name: nameOf(config, chosen), Can: can, Options: options, Clock: &clock,
		New: func(host *kit.Host[raftMessage]) kit.Server[raftMessage] {
			s := &server{id: host.ID, config: configFor(host, config), fault: injected, disk: newDisk(host.FirstMembers)}
			return &adapter{server: s, workarounds: chosen, host: host}
		},
	}
}

// nameOf names the library, its version and the options that are set.
func nameOf(config raft.Config, chosen workarounds) string {
	name := "etcd raft"
	info, _ := debug.ReadBuildInfo()
	for _, module := range info.Deps {
		if module.Path == "go.etcd.io/raft/v3" {
			name += " " + module.Version
		}
	}
	mention := func(isSet bool, title string) {
		if isSet {
			name += ", " + title
		}
	}
	mention(config.PreVote, "PreVote")
	mention(config.CheckQuorum, "CheckQuorum")
	mention(config.StepDownOnRemoval, "StepDownOnRemoval")
	mention(config.AsyncStorageWrites, "AsyncStorageWrites")
	mention(config.ReadOnlyOption == raft.ReadOnlyLeaseBased, "ReadOnlyLeaseBased")
	mention(chosen.holdsVoteRequests, "vote requests held")
	mention(chosen.refusesEarlyReads, "early reads refused")
	mention(chosen.dropsRepeatedReads, "repeated reads dropped")
	mention(chosen.refusesDemotions, "demotions refused")
	return name
}

// An adapter is a server for raftproof. Its state machine is the list of its entries, and so is a snapshot.
type adapter struct {
	*server
	workarounds
	memory
	host *kit.Host[raftMessage]
}

// memory is the part of the application's state that a crash erases.
type memory struct {
	machine          []kit.Entry
	log              []kit.Entry       // includes the entries of all pending writes
	reads            map[string]uint64 // confirmed, and waiting until this index is applied
	unapplied        []raftMessage     // batches of committed entries that wait for Apply
	silent           []kit.ID          // with report_unreachable: the followers that have sent nothing since the last heartbeat
	seenReads        map[string]bool   // with -drop-repeated-reads: the forwarded reads that have arrived
	pendingSnapshots int
}

func (a *adapter) Start() {
	a.seedTimeouts()
	a.restart()
	log := a.Disk().Log
	a.memory = memory{
		log: log, machine: slices.Clone(log[:a.applied]), reads: map[string]uint64{}, seenReads: map[string]bool{},
	}
	a.work()
}

func (a *adapter) Crash() {
	a.crash()
	a.memory = memory{}
}

// work lets the library do all its work. In the inputs below, an error of the library is a refusal, which is allowed.
func (a *adapter) work() {
	a.seedTimeouts()
	for batches := 0; a.node.HasReady(); batches++ {
		if batches == maxReadyBatches {
			panic("the library does not stop producing Ready batches")
		}
		ready := a.node.Ready()
		for _, read := range ready.ReadStates {
			a.reads[string(read.RequestCtx)] = read.Index
		}
		if a.config.AsyncStorageWrites {
			a.handleAsynchronously(ready)
		} else {
			a.handle(ready)
		}
		a.answerReads()
	}
	a.answerReads()
	// A server refuses a snapshot whose members do not include it. So the application must renew its snapshot after a
	// membership change, or a new member never catches up. etcd's server makes a new one for each transfer.
	if last := a.disk.snapshot().Metadata; get(last.Index) > 0 && last.ConfState.Equivalent(a.configuration) != nil {
		a.Compact()
	}
}

// maxReadyBatches turns an endless loop into a finding. A correct library needs at most about one batch per entry.
const maxReadyBatches = 2000

// handle processes a Ready in the order of the library's documentation.
func (a *adapter) handle(ready raft.Ready) {
	hasSnapshot := !raft.IsEmptySnap(ready.Snapshot)
	if ready.MustSync || hasSnapshot {
		a.previous = nil
	} else if a.isOn("lazy_sync") && a.previous == nil {
		a.previous = a.disk.withEntries(a.disk.entries())
	}
	a.persist(ready)
	if hasSnapshot {
		a.restore(ready.Snapshot)
	}
	if hasSnapshot || len(ready.Entries) > 0 {
		a.log = a.Disk().Log
	}
	for _, message := range ready.Messages {
		a.send(message)
	}
	a.execute(ready.CommittedEntries)
	a.node.Advance(ready)
}

func (a *adapter) send(message raftMessage) {
	a.host.Send(get(message.To), a.fault.onTheWay(copied(message)))
}

// execute passes committed entries to the state machine, and their membership changes to the library.
func (a *adapter) execute(entries []raftEntry) {
	a.apply(entries)
	a.machine = append(a.machine, entriesOf(entries)...)
	if a.isOn("durable_state_machine") {
		a.disk.applied, a.disk.configuration = a.applied, a.configuration
	}
}

func (a *adapter) restore(snapshot raftSnapshot) {
	a.machine, a.applied, a.configuration = entriesIn(snapshot), get(snapshot.Metadata.Index), snapshot.Metadata.ConfState
}

func (a *adapter) answerReads() {
	for _, name := range slices.Sorted(maps.Keys(a.reads)) {
		if a.reads[name] <= a.applied {
			a.host.Answer(name, uint64(len(a.machine)))
			delete(a.reads, name)
		}
	}
}

func (a *adapter) Receive(m raftMessage) {
	if a.fault.forgetsVoteFor(a.server, m) {
		a.forgetVote()
		a.Start()
	}
	a.seedTimeouts()
	a.setElapsed(a.config.ElectionTick)
	if a.host.HearsLeader {
		a.setElapsed(0)
	}
	a.silent = slices.DeleteFunc(a.silent, func(id kit.ID) bool { return id == get(m.From) })
	if get(m.Type) != pb.MsgReadIndex || a.admitForwardedRead(string(m.Entries[0].Data)) {
		_ = a.node.Step(copied(m))
	}
	a.work()
}

func (a *adapter) Read(name string) {
	if a.refusesReads() {
		a.host.Refuse(name)
	} else {
		a.node.ReadIndex([]byte(name))
	}
	a.work()
}

func (a *adapter) admitForwardedRead(name string) bool {
	isRepeated := a.seenReads[name]
	if a.dropsRepeatedReads {
		a.seenReads[name] = true
	}
	if a.refusesReads() {
		a.host.Refuse(name)
		return false
	}
	return !isRepeated
}

// refusesReads makes the check that the library skips for a sole voter (thesis 6.4, step 1).
func (a *adapter) refusesReads() bool {
	return a.refusesEarlyReads && a.isLeader() && len(a.configuration.Voters) == 1 &&
		!a.isOfCurrentTerm(get(a.node.BasicStatus().Commit))
}

func (a *adapter) isOfCurrentTerm(index uint64) bool {
	return index > 0 && a.log[index-1].Term == get(a.node.BasicStatus().Term)
}

func (a *adapter) Transfer(to kit.ID) {
	a.node.TransferLeader(to)
	a.work()
}

func (a *adapter) Compact() {
	if a.canCompact() && a.pendingSnapshots == 0 {
		a.compact(a.applied-min(a.applied, uint64(a.host.Options["kept_entries"])), encoded(a.machine))
		a.previous = nil // compaction syncs the disk
		a.disk.isPreparingSnapshot = a.isOn("slow_snapshots")
	}
}

func (a *adapter) Applied() []kit.Entry { return a.machine }

func (a *adapter) Log() []kit.Entry { return a.log }

func (a *adapter) Disk() kit.Disk {
	hard := a.disk.hardState()
	first, _ := a.disk.FirstIndex()
	log := append(entriesIn(a.disk.snapshot())[:first-1], entriesOf(a.disk.entries())...)
	return kit.Disk{Term: get(hard.Term), Vote: get(hard.Vote), Log: log}
}

// State reports the configuration that the library really uses, which a bug can make differ from the applied one.
func (a *adapter) State() kit.State {
	status := a.node.Status()
	inUse := tracker.ProgressTracker{Config: status.Config}
	state := kit.State{
		Term: get(status.Term), Vote: get(status.Vote), Role: roles[status.RaftState], Commit: get(status.Commit),
		Last: uint64(len(a.log)), Members: membersOf(inUse.ConfState()),
	}
	a.fault.lieAboutState(a.server, &state.Vote, &state.Commit, state.Last)
	if a.isLeader() {
		state.Match = map[kit.ID]uint64{}
		for id, progress := range status.Progress {
			if id != a.id {
				state.Match[id] = progress.Match
			}
		}
	}
	return state
}

func (a *adapter) Describe(m raftMessage) kit.Message {
	message := messageOf(m)
	if a.fault == wrongTerm && get(m.Type) == pb.MsgAppResp {
		message.Term++
	}
	return message
}

func encoded(value any) []byte {
	text, err := json.Marshal(value)
	must(err)
	return text
}
