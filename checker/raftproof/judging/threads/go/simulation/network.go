package simulation

import (
	"time"

	"raftproof/deterministic"
)

// The latency of a message without a fault
const (
	minLatency = 200 * time.Microsecond
	maxLatency = 5 * time.Millisecond
)

// Call sends a request to a server, and waits for the reply. If either is lost, it returns false after some time.
// No message arrives twice. The receiver gets this very value, so pass a copy of data that may change.
func (h *Host) Call(to int, request any) (reply any, ok bool) {
	deterministic.Point()
	defer h.serve()()
	c := h.cluster
	c.calls++
	call := c.calls
	c.recordMessage("call", call, h.ID, to, request)
	h.askSoon()
	defer h.askSoon()
	if c.travel(call, h.ID, to, requestLeg) {
		reply, ok = c.hosts[to].answer(call, h.ID, request)
	}
	if ok && c.travel(call, to, h.ID, replyLeg) && !h.hasCrashed() {
		c.recordMessage("return", call, h.ID, to, nil)
		return reply, true
	}
	time.Sleep(c.dice("timeout", h.ID, to).between(time.Millisecond, c.step.Timeout.duration()))
	return nil, false
}

// answer lets the server handle a request. It fails if the server is down, or crashes before it replies.
func (h *Host) answer(call, from int, request any) (reply any, ok bool) {
	if h.server == nil || h.hasCrashed() {
		return nil, false
	}
	c := h.cluster
	c.recordMessage("deliver", call, h.ID, from, nil)
	replies := make(chan any, 1)
	go func() {
		leave := h.enter(call)
		reply := h.server.Handle(request)
		leave()
		h.stopIfCrashed()
		h.observe(call)
		h.recordSaved(call, request)
		c.recordMessage("reply", call, h.ID, from, reply)
		c.recordVote(h.ID, from, request, reply)
		h.askSoon()
		replies <- reply
	}()
	select {
	case reply = <-replies:
		return reply, true
	case <-h.crashed:
		return nil, false
	}
}

// travel waits until a message arrives, or returns false. Links count at the arrival, so a partition also cuts the
// messages in flight; but not those that a fault has delayed.
func (c *cluster) travel(call, from, to int, leg leg) bool {
	time.Sleep(c.dice("latency", from, to).between(minLatency, maxLatency))
	isMuted := leg == requestLeg && c.favourite != Nobody && c.favourite != from
	if c.sides[from] != c.sides[to] || isMuted {
		return false
	}
	f := c.messageFault(from, to, leg)
	if f == nil {
		return true
	}
	c.record(event{Kind: "fault", Server: to, Call: call, Fault: f})
	if f.Kind != "lose" {
		c.wait(f)
	}
	return f.Kind != "lose"
}
