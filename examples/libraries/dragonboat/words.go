package main

import (
	"encoding/json"
	"maps"
	"reflect"
	"slices"

	"github.com/lni/dragonboat/v3/internal/raft"
	pb "github.com/lni/dragonboat/v3/raftpb"

	"raftproof/kit"
)

var roles = map[string]string{
	"Follower": "follower", "Observer": "follower", "Candidate": "candidate", "Leader": "leader",
}

var messageTypes = map[pb.MessageType]string{
	pb.RequestVote: "RequestVote", pb.RequestVoteResp: "RequestVoteResponse",
	pb.Replicate: "AppendEntries", pb.ReplicateResp: "AppendEntriesResponse",
	pb.Heartbeat: "Heartbeat", pb.HeartbeatResp: "HeartbeatResponse",
	pb.InstallSnapshot: "InstallSnapshot", pb.TimeoutNow: "TimeoutNow",
}

// field returns a private field of the core.
func (s *server) field(name string) reflect.Value {
	return reflect.ValueOf(s.peer).Elem().FieldByName("raft").Elem().FieldByName(name)
}

func (s *server) role() string { return roles[raft.State(s.field("state").Uint()).String()] }

// matches returns the match indexes of the members in some fields of the core.
func (s *server) matches(fields ...string) map[kit.ID]uint64 {
	matches := map[kit.ID]uint64{}
	for _, field := range fields {
		for id, remote := range s.field(field).Seq2() {
			matches[id.Uint()] = remote.Elem().FieldByName("match").Uint()
		}
	}
	return matches
}

func sortedIDs[V any](members map[uint64]V) []kit.ID { return slices.Sorted(maps.Keys(members)) }

func membersOf(members pb.Membership) *kit.Members {
	return &kit.Members{Voters: sortedIDs(members.Addresses), Learners: sortedIDs(members.Observers)}
}

func (s *server) State() kit.State {
	_, last := s.disk.GetRange()
	state := kit.State{
		Term: s.field("term").Uint(), Vote: s.field("vote").Uint(), Role: s.role(), Last: last,
		Commit:  s.field("log").Elem().FieldByName("committed").Uint(),
		Members: &kit.Members{Voters: sortedIDs(s.matches("remotes")), Learners: sortedIDs(s.matches("observers"))},
	}
	if s.role() == "leader" {
		state.Match = s.matches("remotes", "observers")
	}
	return state
}

func (s *server) Log() []kit.Entry {
	return append(entriesIn(s.disk.snapshot), entriesOf(s.disk.entries)...)
}

func (s *server) Applied() []kit.Entry { return s.machine }

func (s *server) Describe(m pb.Message) kit.Message {
	message := kit.Message{
		Type: m.Type.String(), Term: m.Term, Index: m.LogIndex, IndexTerm: m.LogTerm,
		Entries: entriesOf(m.Entries), Commit: m.Commit, OK: !m.Reject,
	}
	if known, isKnown := messageTypes[m.Type]; isKnown {
		message.Type = known
	}
	if m.Type == pb.InstallSnapshot {
		message.Index, message.IndexTerm = m.Snapshot.Index, m.Snapshot.Term
		message.Members = membersOf(m.Snapshot.Membership)
	}
	return message
}

func entriesOf(entries []pb.Entry) (described []kit.Entry) {
	for _, entry := range entries {
		one := kit.Entry{Term: entry.Term, Data: string(entry.Cmd)}
		if entry.IsConfigChange() {
			_, members := changeIn(entry)
			one.Data, one.Members = "change", membersOf(members)
		}
		described = append(described, one)
	}
	return described
}

// entriesIn returns the state machine in a snapshot. The core does not read the path, so that holds the data.
func entriesIn(snapshot pb.Snapshot) (entries []kit.Entry) {
	if snapshot.Filepath != "" {
		must(json.Unmarshal([]byte(snapshot.Filepath), &entries))
	}
	return entries
}

func encoded(value any) string {
	text, err := json.Marshal(value)
	must(err)
	return string(text)
}
