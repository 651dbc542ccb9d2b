package main

import (
	"maps"
	"reflect"
	"slices"
	"strconv"

	"github.com/lni/dragonboat/v3/internal/raft"
	pb "github.com/lni/dragonboat/v3/raftpb"
)

type object = map[string]any

func nameOf(id uint64) string { return strconv.FormatUint(id, 10) }

func idOf(name string) uint64 {
	id, err := strconv.ParseUint(name, 10, 64)
	must(err)
	return id
}

// field reads a private field of the core.
func (s *server) field(name string) reflect.Value {
	return reflect.ValueOf(s.peer).Elem().FieldByName("raft").Elem().FieldByName(name)
}

func (s *server) role() string {
	roles := map[string]string{
		"Follower": "follower", "Observer": "follower", "Candidate": "candidate", "Leader": "leader",
	}
	return roles[raft.State(s.field("state").Uint()).String()]
}

// matches returns the match indexes of the members in some fields of the core.
func (s *server) matches(fields ...string) map[string]uint64 {
	matches := map[string]uint64{}
	for _, field := range fields {
		for id, remote := range s.field(field).Seq2() {
			matches[nameOf(id.Uint())] = remote.Elem().FieldByName("match").Uint()
		}
	}
	return matches
}

// names returns the sorted keys of a map whose keys are ids.
func names(members reflect.Value) []string {
	names := []string{}
	for id := range members.Seq() {
		names = append(names, nameOf(id.Uint()))
	}
	slices.Sort(names)
	return names
}

func (s *server) tracedState() object {
	_, last := s.disk.GetRange()
	state := object{
		"term": s.field("term").Uint(), "vote": nil, "role": s.role(), "last": last,
		"commit": s.field("log").Elem().FieldByName("committed").Uint(),
	}
	if vote := s.field("vote").Uint(); vote != raft.NoNode {
		state["vote"] = nameOf(vote)
	}
	if s.role() == "leader" {
		state["match"] = s.matches("remotes", "observers")
	}
	// In a trace, a spare knows no members before the first change.
	if !s.isSpare || s.members.ConfigChangeId > 0 {
		state["configuration"] = object{"voters": names(s.field("remotes")), "learners": names(s.field("observers"))}
	}
	return state
}

func tracedEntries(entries []pb.Entry) []object {
	traced := make([]object, len(entries))
	for i, entry := range entries {
		traced[i] = object{"term": entry.Term, "data": string(entry.Cmd)}
		if entry.IsConfigChange() {
			change, members := changeIn(entry)
			voters, learners := names(reflect.ValueOf(members.Addresses)), names(reflect.ValueOf(members.Observers))
			traced[i]["data"] = change.Address
			traced[i]["configuration"] = object{"voters": voters, "learners": learners}
		}
	}
	return traced
}

func tracedMessage(id int, m pb.Message) object {
	traced := object{"type": "Other", "what": m.Type.String()}
	switch m.Type {
	case pb.RequestVote:
		traced = object{"type": "RequestVote", "last_index": m.LogIndex, "last_term": m.LogTerm}
	case pb.RequestVoteResp:
		traced = object{"type": "RequestVoteResponse", "granted": !m.Reject}
	case pb.Replicate:
		traced = object{
			"type": "AppendEntries", "prev_index": m.LogIndex, "prev_term": m.LogTerm,
			"entries": tracedEntries(m.Entries), "commit": m.Commit,
		}
	case pb.ReplicateResp:
		traced = object{"type": "AppendEntriesResponse", "success": !m.Reject, "index": m.LogIndex}
	case pb.Heartbeat:
		traced = object{"type": "Heartbeat", "commit": m.Commit}
	case pb.HeartbeatResp:
		traced = object{"type": "HeartbeatResponse"}
	case pb.InstallSnapshot:
		traced = object{"type": "InstallSnapshot", "index": m.Snapshot.Index, "index_term": m.Snapshot.Term}
	}
	maps.Copy(traced, object{"id": id, "from": nameOf(m.From), "to": nameOf(m.To), "term": m.Term})
	return traced
}
