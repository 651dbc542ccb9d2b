// A translation of ../probe_python/probe.py.
package main

import (
	"fmt"
	"slices"

	"raftproof/kit"
)

type probe struct {
	host                                    *kit.Host[uint64]
	memory, disk                            kit.Disk
	commit, appliedIndex, hidden, statistic uint64
	opaque                                  func() string
}

func main() {
	kit.Serve(kit.Library[uint64]{
		Name: "probe", Network: "fifo", ConfigurationFrom: "appended",
		New: func(host *kit.Host[uint64]) kit.Server[uint64] { return &probe{host: host} },
		Can: []string{"lease_free_reads", "run", "crash_after", "pre_vote", "batch", "hears_leader", "learners", "applied", "change",
			"change_voters", "compact", "read", "transfer", "check_quorum", "apply", "tick", "pending_writes"},
		Options: map[string][]int{"limit": {1 << 40, 1}, "offset": {7, 0, -1}},
		Clock:   &kit.Clock{HeartbeatTicks: 1, MinElectionTicks: 5, MaxElectionTicks: 9, MaxDrift: 0.25},
		LeftOut: []string{"probe.statistic"},
	})
}

func (p *probe) Promises() (promises []string) {
	if p.host.PreVote {
		promises = append(promises, "append-or-refuse-writes")
	}
	if p.host.Options["offset"] == 0 {
		promises = append(promises, "forward-writes")
	}
	return promises
}

func (p *probe) Crash() {
	p.memory = kit.Disk{}
	p.host.Refuse("change")
}

func (p *probe) Start() {
	p.memory, p.commit, p.appliedIndex = p.disk, 0, 0
	p.memory.Log = slices.Clone(p.disk.Log)
}

func (p *probe) record(data string, members *kit.Members) {
	p.memory.Log = append(p.memory.Log, kit.Entry{Term: 1, Data: data, Members: members})
	p.host.Write(uint64(len(p.memory.Log)))
}

func (p *probe) Timeout() {
	p.host.Refuse("transfer")
	p.host.Refuse("change")
	p.memory.Term, p.memory.Vote = p.memory.Term+1, p.host.ID
	if p.host.MayWrite() {
		p.disk.Term, p.disk.Vote = p.memory.Term, p.memory.Vote
	}
	p.record("timeout", nil)
}

func (p *probe) Propose(value string) {
	switch host := p.host; value {
	case "panic":
		panic("the probe stops")
	case "hidden":
		p.hidden++
	case "opaque":
		p.opaque = func() string { return value }
	case "statistic":
		p.statistic++
	case "refuse":
		host.Refuse(value)
	case "send and refuse":
		p.Heartbeat()
		host.Refuse(value)
	case "setup":
		p.record(fmt.Sprint(host.Seed, host.PreVote, host.Batch, host.Options["limit"], host.Options["offset"]), nil)
	default:
		p.record(value, nil)
	}
}

func (p *probe) Change(member kit.ID, to string) {
	p.record(to, &kit.Members{Voters: []kit.ID{1}, Learners: []kit.ID{member}})
}

func (p *probe) ChangeVoters(add, remove []kit.ID) {
	p.record("joint", &kit.Members{Voters: add, Outgoing: remove})
}

func (p *probe) Read(name string) {
	if name == "r13" {
		p.host.Refuse(name)
	} else {
		p.host.Answer(name, p.appliedIndex)
	}
}

func (p *probe) Tick() {
	if p.host.Ticks {
		p.record("tick", nil)
	}
}

func (p *probe) Written(index any) {
	p.commit = index.(uint64)
	if !p.host.LaggingApply {
		p.appliedIndex = p.commit
	}
	p.Heartbeat()
}

func (p *probe) Failed(writes []any) {
	if len(writes) == 1 {
		panic("the probe stops")
	}
	p.memory.Log = p.memory.Log[:len(p.memory.Log)-len(writes)]
}

func (p *probe) State() kit.State {
	last := uint64(len(p.memory.Log))
	return kit.State{Term: p.memory.Term, Vote: p.memory.Vote, Role: "follower", Commit: p.commit, Last: last}
}

func (p *probe) Describe(commit uint64) kit.Message {
	return kit.Message{Type: "Heartbeat", Term: 1, Commit: commit}
}

func (p *probe) Heartbeat()           { p.host.Send(2, p.commit) }
func (p *probe) Receive(m uint64)     { p.record(fmt.Sprint("receive ", m, p.host.HearsLeader), nil) }
func (p *probe) Compact()             { p.record("compact", nil) }
func (p *probe) Transfer(to kit.ID)   { p.record(fmt.Sprint("transfer ", to), nil) }
func (p *probe) CheckQuorum()         { p.record("check_quorum", nil) }
func (p *probe) Apply()               { p.appliedIndex = min(p.appliedIndex+1, p.commit) }
func (p *probe) Store(index any)      { p.disk.Log = append(p.disk.Log, p.memory.Log[index.(uint64)-1]) }
func (p *probe) Disk() kit.Disk       { return p.disk }
func (p *probe) Log() []kit.Entry     { return p.memory.Log }
func (p *probe) Applied() []kit.Entry { return p.memory.Log[:p.appliedIndex] }
