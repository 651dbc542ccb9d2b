package main

import (
	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// A disk is what survives a crash.
type disk struct {
	*raft.MemoryStorage
	// A server restarts from this applied index and its configuration, unless the snapshot is newer. They stay at 0 and
	// the first members if the state machine is not durable.
	applied       uint64
	configuration confState

	isPreparingSnapshot bool // the library's next request for the snapshot fails
}

func newDisk(voters []uint64) *disk {
	return &disk{MemoryStorage: raft.NewMemoryStorage(), configuration: wrap(pb.ConfState{Voters: voters})}
}

// InitialState implements raft.Storage.
func (d *disk) InitialState() (hardState, confState, error) {
	_, configuration := d.restartPoint()
	return d.hardState(), configuration, nil
}

// Snapshot implements raft.Storage.
func (d *disk) Snapshot() (none raftSnapshot, _ error) {
	if d.isPreparingSnapshot {
		d.isPreparingSnapshot = false
		return none, raft.ErrSnapshotTemporarilyUnavailable
	}
	return d.snapshot(), nil
}

func (d *disk) snapshot() raftSnapshot {
	snapshot, _ := d.MemoryStorage.Snapshot()
	return snapshot
}

func (d *disk) snapshotIndex() uint64 { return get(d.snapshot().Metadata.Index) }

func (d *disk) restartPoint() (applied uint64, configuration confState) {
	if last := d.snapshot().Metadata; get(last.Index) > d.applied {
		return get(last.Index), last.ConfState
	}
	return d.applied, d.configuration
}

// hardState returns a copy. Its commit index covers all applied entries, although its own write may have been lost.
func (d *disk) hardState() hardState {
	stored, _, _ := d.MemoryStorage.InitialState()
	applied, _ := d.restartPoint()
	hard := wrap(get(stored))
	hard.Commit = wrap(max(get(hard.Commit), applied))
	return hard
}

// entries returns the entries that compaction has left. The snapshot may cover the first of them.
func (d *disk) entries() []raftEntry {
	first, _ := d.FirstIndex()
	last, _ := d.LastIndex()
	if last < first {
		return nil
	}
	entries, err := d.Entries(first, last+1, noLimit)
	must(err)
	return entries
}

// write does what the library asks for in the order that its contract demands: the commit index of the hard state must
// not be beyond the entries that are there.
func (d *disk) write(ready raft.Ready) {
	if !raft.IsEmptySnap(ready.Snapshot) {
		must(d.ApplySnapshot(ready.Snapshot))
	}
	must(d.Append(ready.Entries))
	if !raft.IsEmptyHardState(ready.HardState) {
		must(d.SetHardState(ready.HardState))
	}
}

// withEntries returns a copy that holds these entries in the place of its own, which must start at the same index.
func (d *disk) withEntries(entries []raftEntry) *disk {
	result := &disk{MemoryStorage: raft.NewMemoryStorage(), applied: d.applied, configuration: d.configuration}
	first, _ := d.FirstIndex()
	if cut := first - 1; cut > 0 {
		term, err := d.Term(cut)
		must(err)
		start := d.snapshot() // The log may go back further than its snapshot does.
		start.Metadata.Index, start.Metadata.Term = wrap(cut), wrap(term)
		must(result.ApplySnapshot(start))
	}
	must(result.Append(entries))
	if snapshot := d.snapshot(); d.snapshotIndex() >= first {
		_, err := result.CreateSnapshot(d.snapshotIndex(), toPointer(snapshot.Metadata.ConfState), snapshot.Data)
		must(err)
	}
	hard := d.hardState()
	last, _ := result.LastIndex()
	hard.Commit = wrap(min(get(hard.Commit), last))
	must(result.SetHardState(hard))
	return result
}

// withoutLastEntry returns a copy that has lost its last entry, unless the state machine restarts with that entry.
func (d *disk) withoutLastEntry() *disk {
	entries := d.entries()
	applied, _ := d.restartPoint()
	if len(entries) == 0 || get(entries[len(entries)-1].Index) <= applied {
		return d
	}
	return d.withEntries(entries[:len(entries)-1])
}
