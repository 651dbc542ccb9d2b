package simulation

import (
	"cmp"
	"encoding/json"
	"fmt"
	"path"
	"regexp"
	"slices"
	"time"

	"raftproof/deterministic"
)

// ../../events.py explains this type.
type event struct {
	Kind          string   `json:"kind"`
	Time          int64    `json:"time"`
	Step          uint64   `json:"step,omitempty"`
	Age           int64    `json:"age,omitempty"`
	Server        int      `json:"server"`
	Peer          int      `json:"peer,omitempty"`
	CutOff        []int    `json:"cut_off,omitempty"`
	StoredOn      []int    `json:"stored_on,omitempty"`
	Term          int      `json:"term,omitempty"`
	Index         int      `json:"index,omitempty"`
	Command       int      `json:"command,omitempty"`
	Content       int      `json:"content,omitempty"`
	IsLeader      bool     `json:"is_leader,omitempty"`
	NeedsCommit   bool     `json:"needs_commit,omitempty"`
	Call          int      `json:"call,omitempty"`
	Sender        int      `json:"sender,omitempty"`
	Message       *Message `json:"message,omitempty"`
	MessageFields string   `json:"message_fields,omitempty"`
	State         *State   `json:"state,omitempty"`
	Fault         *fault   `json:"fault,omitempty"`
	Place         string   `json:"place,omitempty"`
	HoldsLock     bool     `json:"holds_lock,omitempty"`
	WaitsFor      string   `json:"waits_for,omitempty"`
	WhyUnreadable string   `json:"why_unreadable,omitempty"`
	Limit         string   `json:"limit,omitempty"`
	Library       string   `json:"library,omitempty"`
	Features      []string `json:"features,omitempty"`
	Work          int      `json:"work,omitempty"`
	Digest        uint64   `json:"digest,omitempty"`
}

const (
	recordSeparator = "\x1e" // begins an event (RFC 7464); the library's own output is between them
	maxFieldsText   = 300
)

// record prints an event at once: a panic may be next.
func (c *cluster) record(e event) {
	previous := deterministic.Enter(nil)
	e.Time = time.Since(c.began).Microseconds()
	line, err := json.Marshal(e)
	if err != nil {
		panic(err)
	}
	deterministic.Print(append(append([]byte(recordSeparator), line...), '\n'))
	deterministic.Enter(previous)
}

func (c *cluster) recordDetail(e event) {
	if c.plan.IsDetailed {
		c.record(e)
	}
}

// recordMessage also adds to the digest, so that two runs can be compared without their details.
func (c *cluster) recordMessage(kind string, call, server, peer int, message any) {
	c.digest = mix(c.digest, uint64(time.Since(c.began))<<16^uint64(server<<8|peer))
	if !c.plan.IsDetailed {
		return
	}
	e := event{Kind: kind, Call: call, Server: server, Peer: peer}
	if kind == "call" {
		e.Place = c.here().place
	} else if kind == "reply" {
		e.Place = c.lastPlaces[call]
	}
	if message != nil {
		described := c.library.Describe(message)
		if described.Fields == nil {
			described.Fields = message
		}
		fields, _ := json.Marshal(described.Fields)
		e.Message, e.MessageFields = &described, shortened(fields)
	}
	c.record(e)
}

// recordSaved notes that the entries of a request are on the disk when its handler returns.
func (h *Host) recordSaved(call int, request any) {
	if c := h.cluster; c.plan.IsDetailed {
		m := c.library.Describe(request)
		if count := len(m.Entries); count > 0 && h.Disk.Has(m.Index+count, m.Entries[count-1].Command) {
			c.record(event{Kind: "saved", Server: h.ID, Call: call})
		}
	}
}

var bulk = regexp.MustCompile(`\[\{.*\}\]|"[\w+/=]{30,}"`) // entries, and snapshots

func shortened(fields []byte) string {
	fields = bulk.ReplaceAll(fields, []byte("..."))
	return string(fields[:min(len(fields), maxFieldsText)])
}

// recordVote ignores a reply of a later term: it deposes the candidate, whatever else it says.
func (c *cluster) recordVote(voter, candidate int, request, reply any) {
	if answer := c.library.Describe(reply); answer.Type == RequestVote && answer.OK {
		if asked := c.library.Describe(request); asked.Type == RequestVote && answer.Term <= asked.Term {
			c.record(event{Kind: "vote", Server: voter, Peer: candidate, Term: asked.Term})
		}
	}
}

func (c *cluster) noteUnreadable(server Server) {
	if !c.isUnreadable {
		c.isUnreadable = true
		reason := "State returned false"
		if explainer, ok := server.(interface{ WhyUnreadable() string }); ok {
			reason = explainer.WhyUnreadable()
		}
		c.record(event{Kind: "unreadable", WhyUnreadable: reason})
	}
}

// recordWaiters records the goroutines that hold a lock, or have not run for a long time; the longest first,
// and equal ones once.
func (c *cluster) recordWaiters(longWait time.Duration) {
	recorded := map[string]bool{}
	waiters := deterministic.Waiters()
	slices.SortStableFunc(waiters, func(a, b deterministic.Waiter) int { return cmp.Compare(b.Since, a.Since) })
	for _, w := range waiters {
		h, place := w.Context.Value.(task).host, c.siteOf(w.Stack).place
		if h.hasCrashed() || place == "" || w.Since < longWait && w.HeldLocks == 0 {
			continue
		}
		e := event{Kind: "waiter", Server: h.ID, Place: place, WaitsFor: w.Reason, HoldsLock: w.HeldLocks > 0}
		if w.Context.IsPassive {
			e.WaitsFor = "call"
		}
		if key := fmt.Sprint(e); !recorded[key] {
			recorded[key] = true
			c.record(e)
		}
	}
}

func placeText(file string, line int, function string) string {
	return fmt.Sprintf("%s:%d (%s)", path.Base(file), line, function)
}
