package simulation

import (
	"bytes"
	"encoding/binary"
	"errors"
	"reflect"
	"slices"
	"time"

	"raftproof/deterministic"
)

// A Host is the machine of one server, from a start to the next crash. It has the network and the state machine.
type Host struct {
	ID, Servers int // servers count from 0
	Disk        Disk

	// If the state machine reads from a channel, let deterministic.WatchSenders fill this field. Reports can then
	// name the goroutines that race for the channel.
	Sender deterministic.Sender

	cluster *cluster
	server  Server // nil during its start
	crashed chan struct{}

	applied     int // the state machine: its last index,
	lastCommand int // and its highest command

	term     int // the last answer of Leadership
	isLeader bool
	toAsk    chan struct{}

	observed     State
	pausedInLock int // so many goroutines are paused in a critical section

	hasFailedWrite bool
}

// A task is the Value of a goroutine's context.
type task struct {
	host *Host
	call int // the request that it handles, or 0
}

// enter lets this goroutine run code of the library. Call the result to return to the previous context.
func (h *Host) enter(call int) (leave func()) {
	previous := deterministic.Enter(&deterministic.Context{Stream: uint8(1 + h.ID), Value: task{h, call}})
	return func() { deterministic.Enter(previous) }
}

// serve is the opposite: the library has called the host. After a crash, the goroutine goes no further.
func (h *Host) serve() (leave func()) {
	previous := deterministic.Enter(&deterministic.Context{IsPassive: true, Value: task{h, 0}})
	h.stopIfCrashed()
	call := 0
	if previous != nil {
		call = previous.Value.(task).call
	}
	h.observe(call)
	return func() {
		h.stopIfCrashed()
		deterministic.Enter(previous)
	}
}

func (h *Host) hasCrashed() bool {
	select {
	case <-h.crashed:
		return true
	default:
		return false
	}
}

// stopIfCrashed runs no deferred calls, as a crash does not.
func (h *Host) stopIfCrashed() {
	if h.hasCrashed() {
		select {}
	}
}

func (h *Host) start() {
	leave := h.enter(0)
	server := h.cluster.library.Start(h)
	leave()
	h.stopIfCrashed()
	h.server = server
	h.observe(0)
	for h.askSoon(); ; {
		<-h.toAsk
		time.Sleep(time.Microsecond) // lets the server finish its step
		h.stopIfCrashed()
		h.askLeadership()
	}
}

func (h *Host) askSoon() {
	select {
	case h.toAsk <- struct{}{}:
	default:
	}
}

func (h *Host) askLeadership() {
	asked := time.Now()
	leave := h.enter(0)
	term, isLeader := h.server.Leadership()
	leave()
	h.stopIfCrashed()
	if term != h.term || isLeader != h.isLeader {
		h.term, h.isLeader = term, isLeader
		h.observe(0)
		age := time.Since(asked).Microseconds()
		h.cluster.record(event{Kind: "leadership", Server: h.ID, Term: term, IsLeader: isLeader, Age: age})
		h.cluster.noteLeadership(h)
	}
}

func (h *Host) propose(command int) {
	leave := h.enter(0)
	index, term := h.server.Propose(command)
	leave()
	h.stopIfCrashed()
	h.observe(0)
	if index != 0 {
		h.cluster.record(event{Kind: "accept", Server: h.ID, Command: command, Index: index, Term: term})
	}
}

// observe records a changed state. `call` is the request that this goroutine handles.
func (h *Host) observe(call int) {
	if !h.cluster.plan.IsDetailed || h.server == nil || h.pausedInLock > 0 || h.hasCrashed() {
		return
	}
	previous := deterministic.Enter(nil)
	defer deterministic.Enter(previous)
	state, isReadable := h.server.State()
	if !isReadable {
		h.cluster.noteUnreadable(h.server)
	} else if !reflect.DeepEqual(state, h.observed) {
		h.observed = state
		h.observed.Log = slices.Clone(state.Log)
		h.cluster.recordDetail(event{Kind: "state", Server: h.ID, State: &state, Call: call, Place: h.cluster.here().place})
	}
}

// Write must precede each write to the disk, with Library.HasDiskFaults. The server may crash here, and the call may
// hang. If it returns an error, leave the disk unchanged and pass the error to the library. From then on, a panic or
// an exit of this server counts as a crash, and is followed by a restart.
func (h *Host) Write() error {
	deterministic.Point()
	holdsLock := deterministic.HeldLocks() > 0
	defer deterministic.Enter(deterministic.Enter(nil))
	if !h.hasCrashed() && h.cluster.atWrite(h, holdsLock) {
		h.hasFailedWrite = true
		return errors.New("simulated disk error")
	}
	return nil
}

// The state machine. It ignores what it already has, as a careful service does, so that a run can go on.

// Apply gives the state machine a committed command: one that Server.Propose got, or 0 for any other.
// If the result is true, let the library compact its log up to this index, with the data of Snapshot.
func (h *Host) Apply(index, command int) (wantsSnapshot bool) {
	defer h.serve()()
	c := h.cluster
	applied := event{Kind: "apply", Server: h.ID, Index: index, Command: command}
	if index > c.committed {
		c.committed = index
		c.noteProgress()
		for _, other := range c.hosts {
			if command != 0 && other.Disk.Has(index, command) {
				applied.StoredOn = append(applied.StoredOn, other.ID)
			}
		}
	}
	c.record(h.withSender(applied))
	if index <= h.applied {
		return false
	}
	h.applied, h.lastCommand = index, max(h.lastCommand, command)
	c.noteProgress()
	return c.library.HasSnapshots && c.wantsSnapshot(h)
}

// withSender adds the goroutine that has sent a command or a snapshot to the state machine, if that is known.
func (h *Host) withSender(e event) event {
	c, sender := h.cluster, h.Sender
	if sender.Goroutine == 0 {
		return e
	}
	if c.senders[sender.Goroutine] == 0 {
		c.senders[sender.Goroutine] = len(c.senders) + 1
	}
	if _, isKnown := c.sites[sender.Stack]; !isKnown {
		c.sites[sender.Stack] = c.siteOf(sender.Stack[:])
	}
	e.Sender, e.Place, e.HoldsLock = c.senders[sender.Goroutine], c.sites[sender.Stack].place, sender.HeldLocks > 0
	return e
}

var snapshotMark = []byte("<snapshot>")

// Snapshot returns the content of the state machine.
func (h *Host) Snapshot() []byte {
	defer h.serve()()
	h.cluster.record(event{Kind: "snapshot", Server: h.ID, Index: h.applied})
	data := binary.BigEndian.AppendUint64(slices.Clone(snapshotMark), uint64(h.applied))
	return binary.BigEndian.AppendUint64(data, uint64(h.lastCommand))
}

// SnapshotIndex returns the last index in the data of Host.Snapshot, which may be wrapped; 0 for other data.
func SnapshotIndex(data []byte) int {
	index, _ := parseSnapshot(data)
	return index
}

func parseSnapshot(data []byte) (index, lastCommand int) {
	if _, fields, _ := bytes.Cut(data, snapshotMark); len(fields) >= 16 {
		return int(binary.BigEndian.Uint64(fields)), int(binary.BigEndian.Uint64(fields[8:]))
	}
	return 0, 0
}

// Restore gives the state machine a snapshot. `index` is its last one, as the library says; or SnapshotIndex(data).
func (h *Host) Restore(index int, data []byte) {
	defer h.serve()()
	content, lastCommand := parseSnapshot(data)
	h.cluster.record(h.withSender(event{Kind: "restore", Server: h.ID, Index: index, Content: content}))
	if content > h.applied {
		h.applied, h.lastCommand = content, lastCommand
		h.cluster.noteProgress()
	}
}
