// A translation of ../stub_python/stub.py.
package main

import (
	"fmt"
	"slices"

	"raftproof/kit"
)

type stub struct {
	host                 *kit.Host[uint64]
	memory, disk         kit.Disk
	commit, appliedIndex uint64
	starts               int
}

func main() {
	kit.Serve(kit.Library[uint64]{
		Name: "stub", Network: "fifo", ConfigurationFrom: "appended",
		New: func(host *kit.Host[uint64]) kit.Server[uint64] { return &stub{host: host} },
		Can: []string{"lease_free_reads", "crash_after", "pre_vote", "batch", "hears_leader", "learners", "applied", "change",
			"change_voters", "compact", "read", "transfer", "check_quorum", "apply", "tick", "pending_writes", "unreachable"},
		Options: map[string][]int{"limit": {1 << 40, 1}, "offset": {7, 0, -1}},
		Clock:   &kit.Clock{HeartbeatTicks: 1, MinElectionTicks: 5, MaxElectionTicks: 9, MaxDrift: 0.25},
	})
}

func (p *stub) Promises() (promises []string) {
	if p.host.PreVote {
		promises = append(promises, "append-or-refuse-writes")
	}
	if p.host.Options["offset"] == 0 {
		promises = append(promises, "forward-writes")
	}
	return promises
}

func (p *stub) Crash() {
	p.memory = kit.Disk{}
	if p.host.MayWrite() {
		p.disk.Term = 9
	}
	p.host.Refuse("change")
}

func (p *stub) Start() {
	p.memory, p.commit, p.appliedIndex = p.disk, 0, 0
	p.memory.Log = slices.Clone(p.disk.Log)
	p.starts++
}

func (p *stub) record(data string, members *kit.Members) {
	p.memory.Log = append(p.memory.Log, kit.Entry{Term: 1, Data: data, Members: members})
	p.host.Write(uint64(len(p.memory.Log)))
}

func (p *stub) Timeout() {
	p.host.Refuse("transfer")
	p.host.Refuse("change")
	p.memory.Term, p.memory.Vote = p.memory.Term+1, p.host.ID
	if p.host.MayWrite() {
		p.disk.Term, p.disk.Vote = p.memory.Term, p.memory.Vote
	}
	p.record("timeout", nil)
}

func (p *stub) Propose(value string) {
	switch host := p.host; value {
	case "panic":
		panic("the stub stops")
	case "refuse":
		host.Refuse(value)
	case "send and refuse":
		p.Heartbeat()
		host.Refuse(value)
	case "starts":
		p.record(fmt.Sprint(p.starts), nil)
	case "setup":
		p.record(fmt.Sprint(host.Seed, host.PreVote, host.Batch, host.Options["limit"], host.Options["offset"]), nil)
	default:
		p.record(value, nil)
	}
}

func (p *stub) Change(member kit.ID, to string) {
	p.record(to, &kit.Members{Voters: []kit.ID{1}, Learners: []kit.ID{member}})
}

func (p *stub) ChangeVoters(add, remove []kit.ID) {
	p.record("joint", &kit.Members{Voters: add, Outgoing: remove})
}

func (p *stub) Read(name string) {
	if name == "r13" {
		p.host.Refuse(name)
	} else {
		p.host.Answer(name, p.appliedIndex)
	}
}

func (p *stub) Tick() {
	if p.host.Ticks {
		p.record("tick", nil)
	}
}

func (p *stub) Written(index any) {
	p.commit = index.(uint64)
	if !p.host.LaggingApply {
		p.appliedIndex = p.commit
	}
	p.Heartbeat()
}

func (p *stub) Failed(writes []any) {
	if len(writes) == 1 {
		panic("the stub stops")
	}
	p.memory.Log = p.memory.Log[:len(p.memory.Log)-len(writes)]
}

func (p *stub) State() kit.State {
	last := uint64(len(p.memory.Log))
	return kit.State{Term: p.memory.Term, Vote: p.memory.Vote, Role: "follower", Commit: p.commit, Last: last}
}

func (p *stub) Describe(commit uint64) kit.Message {
	return kit.Message{Type: "Heartbeat", Term: 1, Commit: commit}
}

func (p *stub) Heartbeat()            { p.host.Send(2, p.commit) }
func (p *stub) Receive(m uint64)      { p.record(fmt.Sprint("receive ", m, p.host.HearsLeader), nil) }
func (p *stub) Compact()              { p.record("compact", nil) }
func (p *stub) Transfer(to kit.ID)    { p.record(fmt.Sprint("transfer ", to), nil) }
func (p *stub) Unreachable(id kit.ID) { p.record(fmt.Sprint("unreachable ", id), nil) }
func (p *stub) CheckQuorum()          { p.record("check_quorum", nil) }
func (p *stub) Apply()                { p.appliedIndex = min(p.appliedIndex+1, p.commit) }
func (p *stub) Store(index any)       { p.disk.Log = append(p.disk.Log, p.memory.Log[index.(uint64)-1]) }
func (p *stub) Disk() kit.Disk        { return p.disk }
func (p *stub) Log() []kit.Entry      { return p.memory.Log }
func (p *stub) Applied() []kit.Entry  { return p.memory.Log[:p.appliedIndex] }
