package main

import (
	"cmp"
	"encoding/json"
	"strings"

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

func messageOf(m raftMessage) kit.Message {
	message := kit.Message{
		Type: cmp.Or(messageTypes[get(m.Type)], m.Type.String()), Term: get(m.Term),
		Index: get(m.Index), IndexTerm: get(m.LogTerm), Commit: get(m.Commit), OK: !get(m.Reject),
	}
	switch get(m.Type) {
	case pb.MsgApp:
		message.Entries = entriesOf(m.Entries)
	case pb.MsgSnap:
		last := m.Snapshot.Metadata
		message.Index, message.IndexTerm, message.Members = get(last.Index), get(last.Term), membersOf(last.ConfState)
	}
	return message
}

func membersOf(c confState) *kit.Members {
	return &kit.Members{Voters: c.Voters, Outgoing: c.VotersOutgoing, Learners: c.Learners}
}

// entriesOf translates entries. The first entry of a leader has no data at all, unlike any value.
func entriesOf(log []raftEntry) (entries []kit.Entry) {
	for _, e := range log {
		entry := kit.Entry{Term: get(e.Term)}
		switch change, isChange := membershipChange(e); {
		case !isChange:
			entry.Data = strings.TrimSuffix(string(e.Data), padding)
		case len(change.AsV2().Changes) == 0:
			entry.LeavesJoint = true
		default:
			must(json.Unmarshal(change.AsV2().Context, &entry.Members))
		}
		entries = append(entries, entry)
	}
	return entries
}

func entriesIn(snapshot raftSnapshot) (entries []kit.Entry) {
	if !raft.IsEmptySnap(snapshot) {
		must(json.Unmarshal(snapshot.Data, &entries))
	}
	return entries
}
