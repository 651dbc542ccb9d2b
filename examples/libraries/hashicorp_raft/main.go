// Command hashicorp_raft lets `raftproof judge threads` run hashicorp/raft, unchanged, in virtual time.
package main

import (
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"raftproof/simulation"
)

const timeout = 300 * time.Millisecond

func main() {
	simulation.Main(simulation.Library{
		Name:          "hashicorp/raft v1.7.3",
		Start:         start,
		NewDisk:       func() simulation.Disk { return newDisk() },
		IsTested:      func(function, _ string) bool { return strings.HasPrefix(function, "github.com/hashicorp/raft.") },
		Describe:      describe,
		HasSnapshots:  true,
		HasTransfers:  true,
		HasDiskFaults: true,
		SkipsIndexes:  true,
	})
}

// Every server of this library begins in term 1, with an entry that names the members. The reports count terms and
// indexes from there, so that all servers begin in term 0 with an empty log.
func shown(termOrIndex uint64) int { return max(int(termOrIndex), 1) - 1 }

func nameOf(id int) string { return strconv.Itoa(id) }

type server struct {
	*transport
	host *simulation.Host
	disk *disk
	raft *raft.Raft
}

func start(host *simulation.Host) simulation.Server {
	s := &server{transport: &transport{host: host, consumer: make(chan raft.RPC)}, host: host, disk: host.Disk.(*disk)}
	s.disk.host = host
	config := raft.DefaultConfig()
	config.LocalID = raft.ServerID(nameOf(host.ID))
	config.HeartbeatTimeout, config.ElectionTimeout, config.LeaderLeaseTimeout = timeout, timeout, timeout/2
	config.SnapshotInterval = time.Hour // the simulation asks for snapshots
	config.TrailingLogs = 2             // or no follower would ever need one
	config.Logger = hclog.NewNullLogger()
	if len(s.disk.logs) == 0 && s.disk.snapshot == nil {
		s.disk.bootstrap(host.Servers)
	}
	var err error
	if s.raft, err = raft.NewRaft(config, machine{s}, s.disk, s.disk, snapshotStore{s.disk}, s.transport); err != nil {
		panic(err)
	}
	return s
}

func (s *server) Propose(command int) (index, term int) {
	s.raft.Apply([]byte(strconv.Itoa(command)), timeout)
	return 0, 0
}

func (s *server) Leadership() (int, bool) {
	return shown(s.raft.CurrentTerm()), s.raft.State() == raft.Leader
}

func (s *server) Transfer(to int) {
	s.raft.LeadershipTransferToServer(raft.ServerID(nameOf(to)), raft.ServerAddress(nameOf(to)))
}

func (s *server) State() (simulation.State, bool) {
	d := s.disk
	state := simulation.State{Term: shown(d.numbers["CurrentTerm"]), Vote: simulation.Nobody, Commit: shown(s.raft.CommitIndex())}
	if vote, err := strconv.Atoi(d.texts["LastVoteCand"]); err == nil && d.numbers["LastVoteTerm"] == d.numbers["CurrentTerm"] {
		state.Vote = vote
	}
	if d.snapshot != nil {
		state.Offset = shown(d.snapshot.Index)
	}
	for index := uint64(state.Offset) + 2; d.logs[index].Index == index; index++ {
		state.Log = append(state.Log, entryOf(d.logs[index]))
	}
	return state, true
}

func entryOf(log raft.Log) simulation.Entry {
	command, _ := strconv.Atoi(string(log.Data))
	return simulation.Entry{Term: shown(log.Term), Command: command}
}

// A machine is the raft.FSM.
type machine struct{ *server }

func (m machine) Apply(log *raft.Log) any {
	if m.host.Apply(shown(log.Index), entryOf(*log).Command) && m.raft != nil {
		go m.raft.Snapshot()
	}
	return nil
}

func (m machine) Snapshot() (raft.FSMSnapshot, error) { return content(m.host.Snapshot()), nil }

func (m machine) Restore(snapshot io.ReadCloser) error {
	data, err := io.ReadAll(snapshot)
	m.host.Restore(simulation.SnapshotIndex(data), data)
	return err
}

type content []byte

func (c content) Persist(sink raft.SnapshotSink) error {
	_, err := sink.Write(c)
	return err
}

func (content) Release() {}
