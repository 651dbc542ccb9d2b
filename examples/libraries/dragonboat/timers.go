package main

import (
	"math/rand"
	"reflect"

	"github.com/lni/dragonboat/v3/internal/raft"
	"github.com/lni/goutils/random"

	"raftproof/kit"
)

// In a run with ticks, the core's own timers run. In other runs, the adapter sets the election timer before each call
// that reads it.

const electionTicks = 5

var clock = kit.Clock{
	HeartbeatTicks: 1, MinElectionTicks: electionTicks, MaxElectionTicks: 2*electionTicks - 1, MaxDrift: 0.5,
}

// randomSource is the private variable from which all servers draw their election timeouts.
var randomSource = (*rand.Source64)(
	reflect.ValueOf(random.LockGuardedRand).Elem().FieldByName("source").Addr().UnsafePointer())

type timeoutSource struct {
	rand.Source
	server *server
}

func (t timeoutSource) Uint64() uint64 {
	return uint64(t.server.host.ElectionTicks(t.server.disk.state.Term))
}

// seedTimeouts must precede each call that can change this server's role.
func (s *server) seedTimeouts() { *randomSource = timeoutSource{server: s} }

// setElapsed sets the private election timer, unless the run has ticks.
func (s *server) setElapsed(ticks uint64) {
	if !s.host.Ticks {
		*(*uint64)(s.field("electionTick").Addr().UnsafePointer()) = ticks
	}
}

func (s *server) tickAfter(elapsed uint64) {
	s.seedTimeouts()
	s.setElapsed(elapsed)
	s.peer.Tick()
	s.work()
}

func (s *server) Tick() {
	if s.role() == "leader" {
		// Without a report from the transport, a leader waits forever for a lost snapshot.
		for id := range s.matches("remotes", "observers") {
			s.peer.ReportSnapshotStatus(id, true)
		}
	}
	s.tickAfter(0)
}

// Timeout also makes a leader give up a transfer. With CheckQuorum, it steps down if no quorum has answered.
func (s *server) Timeout() {
	if s.role() != "leader" || s.field("leaderTransferTarget").Uint() != raft.NoNode {
		s.tickAfter(2 * electionTicks)
	}
}

func (s *server) Heartbeat() {
	if s.role() == "leader" {
		s.Tick()
	}
}

// CheckQuorum lets two election timeouts pass, because the first only resets the list of active followers.
func (s *server) CheckQuorum() {
	for range 2 {
		if s.role() == "leader" {
			s.tickAfter(electionTicks)
		}
	}
}
