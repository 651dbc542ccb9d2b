package main

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"

	"github.com/lni/dragonboat/v3/config"
	"github.com/lni/dragonboat/v3/internal/raft"
	pb "github.com/lni/dragonboat/v3/raftpb"
)

const (
	electionTicks = 5
	keptEntries   = 2
)

// server does the work of dragonboat's node and engine, without goroutines.
type server struct {
	id      uint64
	isSpare bool
	disk    disk
	peer    *raft.Peer
	applied uint64
	members pb.Membership
}

func newServer(name string, voters []string) *server {
	members := pb.Membership{Addresses: map[uint64]string{}, Observers: map[uint64]string{}, Removed: map[uint64]bool{}}
	for _, voter := range voters {
		members.Addresses[idOf(voter)] = ""
	}
	s := &server{id: idOf(name), isSpare: !slices.Contains(voters, name)}
	s.disk.snapshot.Membership = members
	s.start()
	return s
}

func (s *server) joinsAsObserver() bool { return s.isSpare && *observers }

func (s *server) start() {
	s.applied, s.members = s.disk.snapshot.Index, s.disk.snapshot.Membership
	_, isVoter := s.members.Addresses[s.id]
	options := config.Config{
		NodeID: s.id, ElectionRTT: electionTicks, HeartbeatRTT: 1, CheckQuorum: *checkQuorum,
		IsObserver: s.joinsAsObserver() && !isVoter,
	}
	s.peer = raft.Launch(options, &s.disk, nil, nil, false, false)
	s.peer.NotifyRaftLastApplied(s.applied)
}

// timeout ticks until an election starts, or a leader sends heartbeats. The random number of ticks has no effect.
func (s *server) timeout() {
	for range 2 * electionTicks {
		if !s.peer.HasUpdate(true) {
			s.peer.Tick()
		}
	}
}

func (s *server) heartbeat() {
	if s.role() == "leader" {
		// Without a report from the transport, a leader waits forever for a lost snapshot.
		for name := range s.matches("remotes", "observers") {
			s.peer.ReportSnapshotStatus(idOf(name), true)
		}
		s.peer.Tick()
	}
}

func (s *server) propose(value string) {
	if s.role() == "leader" {
		s.peer.ProposeEntries([]pb.Entry{{Cmd: []byte(value)}})
	}
}

// change proposes only changes that dragonboat's package rsm would apply.
func (s *server) change(id uint64, to string, joinsAsObserver bool) {
	old := s.members
	next := pb.Membership{
		Addresses: maps.Clone(old.Addresses), Observers: maps.Clone(old.Observers), Removed: maps.Clone(old.Removed),
	}
	delete(next.Addresses, id)
	delete(next.Observers, id)
	_, isVoter := old.Addresses[id]
	_, isObserver := old.Observers[id]
	change := pb.ConfigChange{NodeID: id}
	switch {
	case s.role() != "leader" || old.Removed[id]:
		return
	case to == "voter" && !isVoter && isObserver == joinsAsObserver:
		change.Type, next.Addresses[id] = pb.AddNode, ""
	case to == "learner" && !isVoter && !isObserver && joinsAsObserver:
		change.Type, next.Observers[id] = pb.AddObserver, ""
	case to == "removed" && (isVoter || isObserver) && len(next.Addresses) > 0:
		change.Type, next.Removed[id] = pb.RemoveNode, true
	default:
		return
	}
	next.ConfigChangeId = old.ConfigChangeId + 1
	// A trace needs the new members in the entry. The core does not read the address.
	address, err := json.Marshal([]any{next.ConfigChangeId, next.Addresses, next.Observers, next.Removed})
	must(err)
	change.Address = string(address)
	s.peer.ProposeConfigChange(change, 0)
}

func changeIn(entry pb.Entry) (change pb.ConfigChange, next pb.Membership) {
	must(change.Unmarshal(entry.Cmd))
	fields := []any{&next.ConfigChangeId, &next.Addresses, &next.Observers, &next.Removed}
	must(json.Unmarshal([]byte(change.Address), &fields))
	return change, next
}

// work saves and applies all updates. It returns their messages and their new entries.
func (s *server) work() (messages []pb.Message, saved []pb.Entry) {
	for s.peer.HasUpdate(true) {
		update := s.peer.GetUpdate(true, s.applied)
		s.disk.save(update)
		messages, saved = append(messages, update.Messages...), append(saved, update.EntriesToSave...)
		s.peer.Commit(update)
		s.apply(update)
	}
	if *compact && s.applied > keptEntries {
		s.peer.Commit(s.peer.GetUpdate(true, s.applied)) // releases the applied entries in memory
		s.disk.compactTo(s.applied - keptEntries)
	}
	// The core iterates over maps in random order.
	slices.SortStableFunc(messages, func(a, b pb.Message) int { return cmp.Compare(a.To, b.To) })
	return messages, saved
}

func (s *server) apply(update pb.Update) {
	if !pb.IsEmptySnapshot(update.Snapshot) {
		s.applied, s.members = update.Snapshot.Index, update.Snapshot.Membership
		s.peer.RestoreRemotes(update.Snapshot)
	}
	for _, entry := range update.CommittedEntries {
		if entry.IsConfigChange() {
			change, members := changeIn(entry)
			s.peer.ApplyConfigChange(change)
			s.members = members
		}
		s.applied = entry.Index
	}
	s.peer.NotifyRaftLastApplied(s.applied)
}
