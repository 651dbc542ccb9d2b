package main

import (
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strings"

	pb "go.etcd.io/raft/v3/raftpb"

	"raftproof/kit"
)

var changeTypes = map[string]pb.ConfChangeType{
	"voter": pb.ConfChangeAddNode, "learner": pb.ConfChangeAddLearnerNode, "removed": pb.ConfChangeRemoveNode,
}

// padding makes an entry larger than the small limits among the options. Reports leave it out.
var padding = strings.Repeat(" ", 32)

func (a *adapter) Propose(value string) {
	if !a.proposeInBatch(value, pb.EntryNormal, a.payload(value)) && a.node.Propose(a.payload(value)) != nil {
		a.host.Refuse(value)
	}
	a.work()
}

func (a *adapter) payload(value string) []byte {
	if a.isOn("uneven_entries") && crc32.ChecksumIEEE([]byte(value))%3 == 0 {
		value += padding
	}
	return []byte(value)
}

// proposeInBatch proposes an entry behind the writes of other clients. It returns false if the run has no batches.
func (a *adapter) proposeInBatch(name string, kind pb.EntryType, data []byte) bool {
	var batch []raftEntry
	for i := 1; i < a.host.Options["entries_per_proposal"]; i++ {
		batch = append(batch, wrap(pb.Entry{Data: a.payload(fmt.Sprintf("%s.%d", name, i))}))
	}
	if batch == nil {
		return false
	}
	batch = append(batch, wrap(pb.Entry{Type: wrap(kind), Data: data}))
	_ = a.node.Step(wrap(pb.Message{Type: wrap(pb.MsgProp), From: wrap(a.id), Entries: batch}))
	return true
}

func (a *adapter) Change(member kit.ID, to string) {
	if a.refusesDemotions && to == "learner" && slices.Contains(a.configuration.Voters, member) {
		return
	}
	a.proposeChange(map[kit.ID]string{member: to}, a.isOn("always_joint"))
}

func (a *adapter) ChangeVoters(add, remove []kit.ID) {
	targets := map[kit.ID]string{}
	for _, id := range add {
		targets[id] = "voter"
	}
	for _, id := range remove {
		targets[id] = "removed"
	}
	a.proposeChange(targets, true)
}

// proposeChange puts the new members into the context of the change, because the library's entry contains only the
// difference. Only a leader knows those members. The library decides whether a change is allowed at this moment.
func (a *adapter) proposeChange(targets map[kit.ID]string, isJoint bool) {
	members := a.host.MembersAfter(a.log)
	if isJoint {
		members.Outgoing = members.Voters
	}
	var changes []singleChange
	for _, id := range slices.Sorted(maps.Keys(targets)) {
		members = members.With(id, targets[id])
		changes = append(changes, newSingleChange(changeTypes[targets[id]], id))
	}
	if !a.isLeader() || len(changes) == 0 || len(members.Voters) == 0 { // the application must keep the last voter
		return
	}
	slices.Sort(members.Voters)
	change := newChangeV1(changes[0], encoded(members))
	if isJoint {
		change = &pb.ConfChangeV2{Transition: wrap(a.jointTransition(changes)), Changes: changes, Context: encoded(members)}
	}
	kind, data, err := pb.MarshalConfChange(change)
	must(err)
	if !a.proposeInBatch("change", kind, data) {
		_ = a.node.ProposeConfChange(change)
	}
	a.work()
}

func (a *adapter) jointTransition(changes []singleChange) pb.ConfChangeTransition {
	switch {
	case a.isOn("explicit_leave"):
		return pb.ConfChangeTransitionJointExplicit
	case len(changes) == 1:
		return pb.ConfChangeTransitionJointImplicit
	}
	return pb.ConfChangeTransitionAuto
}

// leaveJointExplicitly is the application's part of an explicit transition. It waits until the leader has applied an
// entry of its term, because the library would replace each earlier attempt by an empty entry.
func (a *adapter) leaveJointExplicitly() {
	if !a.isOn("explicit_leave") || !a.isLeader() || len(a.configuration.VotersOutgoing) == 0 {
		return
	}
	if len(a.host.MembersAfter(a.log).Outgoing) > 0 && a.isOfCurrentTerm(a.applied) {
		_ = a.node.ProposeConfChange(&pb.ConfChangeV2{})
	}
}
