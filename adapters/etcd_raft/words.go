package main

import (
	"cmp"
	"encoding/json"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"raftproof/kit"
)

// The library's values in the words of docs/reference/traces.md.

var roles = map[raft.StateType]string{
	raft.StateFollower:     "follower",
	raft.StatePreCandidate: "pre-candidate",
	raft.StateCandidate:    "candidate",
	raft.StateLeader:       "leader",
}

var messageTypes = map[pb.MessageType]string{
	pb.MsgVote:          "RequestVote",
	pb.MsgVoteResp:      "RequestVoteResponse",
	pb.MsgPreVote:       "PreVote",
	pb.MsgPreVoteResp:   "PreVoteResponse",
	pb.MsgApp:           "AppendEntries",
	pb.MsgAppResp:       "AppendEntriesResponse",
	pb.MsgHeartbeat:     "Heartbeat",
	pb.MsgHeartbeatResp: "HeartbeatResponse",
	pb.MsgSnap:          "InstallSnapshot",
	pb.MsgTimeoutNow:    "TimeoutNow",
}

func messageOf(m pb.Message) kit.Message {
	message := kit.Message{
		Type: cmp.Or(messageTypes[m.Type], m.Type.String()), Term: m.Term, Index: m.Index, IndexTerm: m.LogTerm,
		Commit: m.Commit, OK: !m.Reject,
	}
	switch m.Type {
	case pb.MsgApp:
		message.Entries = entriesOf(m.Entries)
	case pb.MsgSnap:
		last := m.Snapshot.Metadata
		message.Index, message.IndexTerm, message.Members = last.Index, last.Term, membersOf(last.ConfState)
	}
	return message
}

func membersOf(c pb.ConfState) *kit.Members {
	return &kit.Members{Voters: c.Voters, Outgoing: c.VotersOutgoing, Learners: c.Learners}
}

// entriesOf translates entries. The first entry of a leader has no data at all, unlike any value.
func entriesOf(log []pb.Entry) (entries []kit.Entry) {
	for _, e := range log {
		entry := kit.Entry{Term: e.Term}
		if change, isChange := membershipChange(e); isChange {
			must(json.Unmarshal(change.AsV2().Context, &entry.Members))
		} else if len(e.Data) > 0 {
			entry.Data = string(e.Data)
		}
		entries = append(entries, entry)
	}
	return entries
}

func entriesIn(snapshot pb.Snapshot) (entries []kit.Entry) {
	if !raft.IsEmptySnap(snapshot) {
		must(json.Unmarshal(snapshot.Data, &entries))
	}
	return entries
}
