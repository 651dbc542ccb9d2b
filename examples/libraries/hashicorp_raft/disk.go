package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/hashicorp/raft"

	"raftproof/deterministic"
	"raftproof/simulation"
)

// A disk is the library's StableStore and LogStore. Each write is atomic and durable, but it may fail or hang,
// and a server may crash between two writes. Only one goroutine runs at a time, so it needs no lock.
type disk struct {
	numbers   map[string]uint64
	texts     map[string]string
	logs      map[uint64]raft.Log
	snapshots map[string]*snapshot // by their IDs
	snapshot  *snapshot            // the newest one
	host      *simulation.Host
}

func newDisk() *disk {
	return &disk{numbers: map[string]uint64{}, texts: map[string]string{}, logs: map[uint64]raft.Log{}, snapshots: map[string]*snapshot{}}
}

func (d *disk) Copy() simulation.Disk {
	return &disk{maps.Clone(d.numbers), maps.Clone(d.texts), maps.Clone(d.logs), maps.Clone(d.snapshots), d.snapshot, nil}
}

func (d *disk) Has(index, command int) bool {
	return entryOf(d.logs[uint64(index)+1]).Command == command
}

// bootstrap writes the same as raft.BootstrapCluster, but at once: a crash during that is the operator's problem.
func (d *disk) bootstrap(servers int) {
	var members raft.Configuration
	for id := range servers {
		members.Servers = append(members.Servers, raft.Server{ID: raft.ServerID(nameOf(id)), Address: raft.ServerAddress(nameOf(id))})
	}
	previous := deterministic.Enter(nil)
	d.numbers["CurrentTerm"] = 1
	d.logs[1] = raft.Log{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(members)}
	deterministic.Enter(previous)
}

func (d *disk) Set(key, value []byte) error {
	if err := d.host.Write(); err != nil {
		return err
	}
	d.texts[string(key)] = string(value)
	return nil
}

func (d *disk) SetUint64(key []byte, value uint64) error {
	if err := d.host.Write(); err != nil {
		return err
	}
	d.numbers[string(key)] = value
	return nil
}

func (d *disk) Get(key []byte) ([]byte, error) {
	if text, exists := d.texts[string(key)]; exists {
		return []byte(text), nil
	}
	return nil, errors.New("not found") // the library compares this text
}

func (d *disk) GetUint64(key []byte) (uint64, error) { return d.numbers[string(key)], nil }

func (d *disk) indexes() []uint64 {
	if len(d.logs) == 0 {
		return []uint64{0}
	}
	return slices.Collect(maps.Keys(d.logs))
}

func (d *disk) FirstIndex() (uint64, error) { return slices.Min(d.indexes()), nil }
func (d *disk) LastIndex() (uint64, error)  { return slices.Max(d.indexes()), nil }

func (d *disk) GetLog(index uint64, log *raft.Log) error {
	stored, exists := d.logs[index]
	if !exists {
		return raft.ErrLogNotFound
	}
	*log = stored
	return nil
}

func (d *disk) StoreLog(log *raft.Log) error { return d.StoreLogs([]*raft.Log{log}) }

func (d *disk) StoreLogs(logs []*raft.Log) error {
	if err := d.host.Write(); err != nil {
		return err
	}
	for _, log := range logs {
		d.logs[log.Index] = *log
	}
	return nil
}

func (d *disk) DeleteRange(first, last uint64) error {
	if err := d.host.Write(); err != nil {
		return err
	}
	maps.DeleteFunc(d.logs, func(index uint64, _ raft.Log) bool { return first <= index && index <= last })
	return nil
}

// A snapshotStore lists only the newest snapshot, in the order of raft.FileSnapshotStore: by term, then by index.
type snapshotStore struct{ *disk }

type snapshot struct {
	raft.SnapshotMeta
	bytes.Buffer
	store snapshotStore
}

func (s snapshotStore) Create(
	version raft.SnapshotVersion, index, term uint64, members raft.Configuration, membersIndex uint64, _ raft.Transport,
) (raft.SnapshotSink, error) {
	meta := raft.SnapshotMeta{Version: version, Index: index, Term: term, Configuration: members, ConfigurationIndex: membersIndex}
	meta.ID = fmt.Sprint(term, "-", index)
	return &snapshot{SnapshotMeta: meta, store: s}, nil
}

func (s snapshotStore) List() ([]*raft.SnapshotMeta, error) {
	if s.snapshot == nil {
		return nil, nil
	}
	meta := s.snapshot.SnapshotMeta
	return []*raft.SnapshotMeta{&meta}, nil
}

func (s snapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	found, exists := s.snapshots[id]
	if !exists {
		return nil, nil, errors.New("no such snapshot")
	}
	meta := found.SnapshotMeta
	return &meta, io.NopCloser(bytes.NewReader(found.Bytes())), nil
}

func (s *snapshot) ID() string    { return s.SnapshotMeta.ID }
func (s *snapshot) Cancel() error { return nil }

func (s *snapshot) Close() error {
	if err := s.store.host.Write(); err != nil {
		return err
	}
	s.Size = int64(s.Len())
	s.store.snapshots[s.ID()] = s
	if newest := s.store.snapshot; newest == nil || s.Term > newest.Term || s.Term == newest.Term && s.Index >= newest.Index {
		s.store.snapshot = s
	}
	return nil
}
