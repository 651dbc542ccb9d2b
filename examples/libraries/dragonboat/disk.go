package main

import (
	"slices"

	"github.com/lni/dragonboat/v3/internal/raft"
	pb "github.com/lni/dragonboat/v3/raftpb"
)

// disk has the methods of ILogDB that the core calls. The entries follow the snapshot.
type disk struct {
	raft.ILogDB
	state    pb.State
	snapshot pb.Snapshot
	entries  []pb.Entry
}

func (d *disk) NodeState() (pb.State, pb.Membership) { return d.state, d.snapshot.Membership }
func (d *disk) Snapshot() pb.Snapshot                { return d.snapshot }
func (d *disk) GetRange() (first, last uint64) {
	return d.snapshot.Index + 1, d.snapshot.Index + uint64(len(d.entries))
}

func (d *disk) Term(index uint64) (uint64, error) {
	if index == d.snapshot.Index {
		return d.snapshot.Term, nil
	}
	entries, err := d.Entries(index, index+1, 0)
	if err != nil {
		return 0, err
	}
	return entries[0].Term, nil
}

func (d *disk) Entries(low, high, _ uint64) ([]pb.Entry, error) {
	first, last := d.GetRange()
	if low < first {
		return nil, raft.ErrCompacted
	}
	if high > last+1 {
		return nil, raft.ErrUnavailable
	}
	return slices.Clone(d.entries[low-first : high-first]), nil
}

func (d *disk) save(update pb.Update) {
	if !pb.IsEmptyState(update.State) {
		d.state = update.State
	}
	if !pb.IsEmptySnapshot(update.Snapshot) {
		d.snapshot, d.entries = update.Snapshot, nil
	}
	for _, entry := range update.EntriesToSave {
		d.entries = append(d.entries[:entry.Index-d.snapshot.Index-1], entry)
	}
}

func (d *disk) compactTo(snapshot pb.Snapshot) {
	d.entries = d.entries[snapshot.Index-d.snapshot.Index:]
	d.snapshot = snapshot
}
