//go:build v37

package main

import (
	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// The counterpart of v36.go for v3.7 and later.

type (
	raftMessage  = *pb.Message
	raftEntry    = *pb.Entry
	raftSnapshot = *pb.Snapshot
	hardState    = *pb.HardState
	confState    = *pb.ConfState
	singleChange = *pb.ConfChangeSingle
)

func wrap[T any](value T) *T { return &value }

func get[T any](field *T) (value T) {
	if field != nil {
		value = *field
	}
	return value
}

func toPointer[T any](pointer *T) *T   { return pointer }
func fromPointer[T any](pointer *T) *T { return pointer }

func newSingleChange(kind pb.ConfChangeType, id uint64) singleChange {
	return &pb.ConfChangeSingle{Type: &kind, NodeId: &id}
}

func newChangeV1(change singleChange, context []byte) pb.ConfChangeI {
	return &pb.ConfChange{Type: change.Type, NodeId: change.NodeId, Context: context}
}

var marshal, unmarshal = proto.Marshal, proto.Unmarshal
