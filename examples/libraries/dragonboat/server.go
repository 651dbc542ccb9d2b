package main

import (
	"cmp"
	"encoding/json"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	_ "unsafe" // for go:linkname

	"github.com/lni/dragonboat/v3/config"
	"github.com/lni/dragonboat/v3/internal/raft"
	pb "github.com/lni/dragonboat/v3/raftpb"

	"raftproof/kit"
)

const unconfirmed = math.MaxUint64

// The most bytes of entries in a message, which has at least one. The core has no option for it.
//
//go:linkname maxEntrySize github.com/lni/dragonboat/v3/internal/raft.maxEntrySize
var maxEntrySize uint64

// server does the work of dragonboat's node and engine, without goroutines.
type server struct {
	host    *kit.Host[pb.Message]
	disk    disk
	peer    *raft.Peer
	machine []kit.Entry // the state machine is the list of its entries, and so is a snapshot
	members pb.Membership
	reads   map[uint64]uint64 // each waits until this index is applied
	writes  []string          // each is acknowledged when it is applied

	// The disk before the first write that a crash within this step has lost. The core still reads the later writes.
	diskAtCrash *disk
}

func newServer(host *kit.Host[pb.Message]) kit.Server[pb.Message] {
	maxEntrySize = 1 << 20
	if host.Batch == 1 {
		maxEntrySize = 1
	}
	members := pb.Membership{Addresses: map[uint64]string{}, Observers: map[uint64]string{}, Removed: map[uint64]bool{}}
	for _, voter := range host.FirstMembers {
		members.Addresses[voter] = ""
	}
	return &server{host: host, disk: disk{snapshot: pb.Snapshot{Membership: members}}}
}

func (s *server) joinsAsObserver(id kit.ID) bool {
	return *observers && slices.Contains(s.host.Spares, id)
}

func (s *server) applied() uint64 { return uint64(len(s.machine)) }

func (s *server) Start() {
	s.machine, s.members, s.reads = entriesIn(s.disk.snapshot), s.disk.snapshot.Membership, map[uint64]uint64{}
	_, isVoter := s.members.Addresses[s.host.ID]
	options := config.Config{
		NodeID: s.host.ID, ElectionRTT: electionTicks, HeartbeatRTT: 1, CheckQuorum: *checkQuorum,
		IsObserver: s.joinsAsObserver(s.host.ID) && !isVoter,
	}
	s.seedTimeouts()
	s.peer = raft.Launch(options, &s.disk, nil, nil, false, false)
	s.peer.NotifyRaftLastApplied(s.applied())
	s.work()
}

func (s *server) Crash() { *s = server{host: s.host, disk: *cmp.Or(s.diskAtCrash, &s.disk)} }

func (s *server) Unreachable(peer kit.ID) {
	s.peer.ReportUnreachableNode(peer)
	s.work()
}

func (s *server) Receive(m pb.Message) {
	s.seedTimeouts()
	s.setElapsed(electionTicks)
	if s.host.HearsLeader || s.role() == "leader" {
		s.setElapsed(0)
	}
	m.Entries = slices.Clone(m.Entries)
	s.peer.Handle(m)
	s.work()
}

// Promises returns the duties that the library meets, or neglects only through a known bug.
func (s *server) Promises() []string {
	return []string{
		"campaign-at-timeout", "campaign-for-a-reason", "ask-all-voters", "win-with-a-quorum", "keep-campaigning",
		"grant-a-free-vote", "adopt-a-newer-term", "keep-leading", "step-down-when-removed", "follow-the-leader",
		"follow-an-unknown-leader", "acknowledge-all-entries", "begin-with-a-no-op", "back-off", "replicate-in-time",
		"commit-in-time", "send-entries-at-once", "send-commits-at-once", "send-committed-changes-at-once",
		"append-writes", "pipeline-writes", "accept-a-change", "forward-reads", "serve-reads", "start-a-transfer",
		"finish-a-transfer", "hold-writes-during-a-transfer", "give-up-a-transfer", "transfer-only-to-voters",
		"transfer-only-on-request", "transfer-only-when-ready", "take-over", "vote-for-a-successor",
		"forward-writes", "time-out", "wait-after-a-heartbeat", "wait-after-a-vote",
	}
}

func (s *server) Propose(value string) {
	s.writes = append(s.writes, value)
	s.peer.ProposeEntries([]pb.Entry{{Cmd: []byte(value)}})
	s.work()
}

func (s *server) Read(name string) {
	number, err := strconv.ParseUint(strings.TrimPrefix(name, "r"), 10, 64)
	must(err)
	s.reads[number] = unconfirmed
	s.peer.ReadIndex(pb.SystemCtx{Low: number})
	s.work()
}

func (s *server) Transfer(to kit.ID) {
	s.peer.RequestLeaderTransfer(to)
	s.work()
}

func (s *server) Compact() {
	if s.applied() > s.disk.snapshot.Index {
		s.peer.Commit(s.peer.GetUpdate(true, s.applied())) // releases the applied entries in memory
		last := s.machine[s.applied()-1]
		s.disk.compactTo(pb.Snapshot{
			Index: s.applied(), Term: last.Term, Membership: s.members, Filepath: encoded(s.machine),
		})
	}
}

// Change proposes only changes that dragonboat's package rsm would apply.
func (s *server) Change(id kit.ID, to string) {
	joinsAsObserver := s.joinsAsObserver(id)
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
	change.Address = encoded([]any{next.ConfigChangeId, next.Addresses, next.Observers, next.Removed})
	s.peer.ProposeConfigChange(change, 0)
	s.work()
}

func changeIn(entry pb.Entry) (change pb.ConfigChange, next pb.Membership) {
	must(change.Unmarshal(entry.Cmd))
	fields := []any{&next.ConfigChangeId, &next.Addresses, &next.Observers, &next.Removed}
	must(json.Unmarshal([]byte(change.Address), &fields))
	return change, next
}

// work handles all updates in the order of engine.processSteps: entries leave before the write, and so do the answers
// to clients if the core allows that.
func (s *server) work() {
	s.seedTimeouts()
	for s.peer.HasUpdate(true) {
		update := s.peer.GetUpdate(true, s.applied())
		// The core iterates over maps in random order.
		slices.SortStableFunc(update.Messages, func(a, b pb.Message) int { return cmp.Compare(a.To, b.To) })
		s.endWrites(update.DroppedEntries, s.host.Refuse)
		if update.FastApply {
			s.endWrites(update.CommittedEntries, s.host.Acknowledge)
		}
		s.send(update.Messages, true)
		s.save(update)
		s.endWrites(update.CommittedEntries, s.host.Acknowledge)
		s.send(update.Messages, false)
		for _, read := range update.ReadyToReads {
			// A leader that confirms several reads at once names the last one in all its responses.
			if _, isOwn := s.reads[read.SystemCtx.Low]; isOwn {
				s.reads[read.SystemCtx.Low] = read.Index
			}
		}
		s.peer.Commit(update)
		s.apply(update)
	}
	for _, number := range sortedIDs(s.reads) {
		if s.reads[number] <= s.applied() {
			s.host.Answer("r"+strconv.FormatUint(number, 10), s.applied())
			delete(s.reads, number)
		}
	}
}

func (s *server) send(messages []pb.Message, isBeforeWrite bool) {
	for _, m := range messages {
		if (m.Type == pb.Replicate) == isBeforeWrite {
			m.Entries = slices.Clone(m.Entries)
			s.host.Send(m.To, m)
		}
	}
}

func (s *server) save(update pb.Update) {
	isEmpty := pb.IsEmptyState(update.State) && pb.IsEmptySnapshot(update.Snapshot) && len(update.EntriesToSave) == 0
	if !isEmpty && !s.host.MayWrite() && s.diskAtCrash == nil {
		s.diskAtCrash = &disk{state: s.disk.state, snapshot: s.disk.snapshot, entries: slices.Clone(s.disk.entries)}
	}
	s.disk.save(update)
}

// endWrites answers this server's own clients, if they are waiting for any of the entries.
func (s *server) endWrites(entries []pb.Entry, answer func(value string)) {
	for _, entry := range entries {
		if position := slices.Index(s.writes, string(entry.Cmd)); position >= 0 {
			answer(s.writes[position])
			s.writes = slices.Delete(s.writes, position, position+1)
		}
	}
}

func (s *server) apply(update pb.Update) {
	if !pb.IsEmptySnapshot(update.Snapshot) {
		s.machine, s.members = entriesIn(update.Snapshot), update.Snapshot.Membership
		s.peer.RestoreRemotes(update.Snapshot)
	}
	for _, entry := range update.CommittedEntries {
		if entry.IsConfigChange() {
			change, members := changeIn(entry)
			s.peer.ApplyConfigChange(change)
			s.members = members
		}
	}
	s.machine = append(s.machine, entriesOf(update.CommittedEntries)...)
	s.peer.NotifyRaftLastApplied(s.applied())
}
