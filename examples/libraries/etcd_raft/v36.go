//go:build !v37

package main

import pb "go.etcd.io/raft/v3/raftpb"

// Up to v3.6, the library passes protobuf messages and their fields by value. From v3.7 on, it uses pointers. This file
// and v37.go hide that difference from the rest of the program.

type (
	raftMessage  = pb.Message
	raftEntry    = pb.Entry
	raftSnapshot = pb.Snapshot
	hardState    = pb.HardState
	confState    = pb.ConfState
	singleChange = pb.ConfChangeSingle
)

// wrap converts a value to the library's representation, and get converts it back.
func wrap[T any](value T) T { return value }
func get[T any](field T) T  { return field }

// toPointer and fromPointer convert in the places where all versions use a pointer.
func toPointer[T any](value T) *T     { return &value }
func fromPointer[T any](pointer *T) T { return *pointer }

func newSingleChange(kind pb.ConfChangeType, id uint64) singleChange {
	return singleChange{Type: kind, NodeID: id}
}

func newChangeV1(change singleChange, context []byte) pb.ConfChangeI {
	return pb.ConfChange{Type: change.Type, NodeID: change.NodeID, Context: context}
}

func marshal(message raftMessage) ([]byte, error) { return message.Marshal() }

func unmarshal(data []byte, into interface{ Unmarshal([]byte) error }) error {
	return into.Unmarshal(data)
}
