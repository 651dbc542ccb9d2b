package main

import (
	"crypto/rand"
	"reflect"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"

	"raftproof/kit"
)

// In a run with ticks, the library's own timers run. In other runs, raftproof decides when a timer fires, so the adapter
// sets the election timer before each call that reads it.

var clock = kit.Clock{HeartbeatTicks: 1, MinElectionTicks: 5, MaxElectionTicks: 9, MaxDrift: 0.2}

// A timeoutSource replaces crypto/rand.Reader, from which the library draws the random part of an election timeout.
type timeoutSource struct{ adapter *adapter }

func (s timeoutSource) Read(bigEndian []byte) (int, error) {
	term := s.adapter.disk.hardState().Term
	if s.adapter.isUp() {
		term = s.adapter.node.BasicStatus().Term
	}
	clear(bigEndian)
	bigEndian[len(bigEndian)-1] = byte(s.adapter.host.ElectionTicks(get(term)) - clock.MinElectionTicks)
	return len(bigEndian), nil
}

// seedTimeouts must precede each call that can change this server's role, because all servers share one reader.
func (a *adapter) seedTimeouts() { rand.Reader = timeoutSource{a} }

func (a *adapter) Tick() {
	a.seedTimeouts()
	if a.isLeader() {
		a.reportTransportStatus()
	}
	a.node.Tick()
	a.leaveJointExplicitly()
	a.work()
}

// reportTransportStatus tells a leader what its transport has noticed since the last heartbeat.
func (a *adapter) reportTransportStatus() {
	outcome := raft.SnapshotFailure
	if a.isOn("report_snapshot_sent") {
		outcome = raft.SnapshotFinish
	}
	silent := a.silent
	a.silent = nil
	a.node.WithProgress(func(id uint64, _ raft.ProgressType, progress tracker.Progress) {
		if progress.State == tracker.StateSnapshot {
			a.node.ReportSnapshot(id, outcome)
		}
		if slices.Contains(silent, id) {
			a.node.ReportUnreachable(id)
		}
		if a.isOn("report_unreachable") && id != a.id {
			a.silent = append(a.silent, id)
		}
	})
}

// setElapsed sets the library's private election timer, unless the run has ticks.
func (a *adapter) setElapsed(ticks int) {
	if !a.host.Ticks {
		field := reflect.ValueOf(a.node).Elem().FieldByName("raft").Elem().FieldByName("electionElapsed")
		*(*int)(field.Addr().UnsafePointer()) = ticks
	}
}

// Timeout also makes a leader give up a transfer. With CheckQuorum, it steps down if no quorum has answered.
func (a *adapter) Timeout() {
	if a.node.BasicStatus().LeadTransferee != raft.None {
		a.setElapsed(a.config.ElectionTick)
		a.node.Tick()
	} else {
		_ = a.node.Campaign()
	}
	a.work()
}

func (a *adapter) Heartbeat() {
	if a.isLeader() {
		a.setElapsed(0)
		a.Tick()
	}
}

// CheckQuorum lets two election timeouts pass: the first one forgets who has answered.
func (a *adapter) CheckQuorum() {
	for range 2 {
		if a.isLeader() {
			a.setElapsed(a.config.ElectionTick)
			a.node.Tick()
		}
	}
	a.work()
}
