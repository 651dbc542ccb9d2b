// A tiny Raft (Figure 2 of the paper). Replace it with your library.

package main

import "slices"

type Entry struct {
	Term int
	Data string
}

// Durable is the state that survives a crash. Servers count from 1; Vote is 0 without a vote.
type Durable struct {
	Term, Vote int
	Log        []Entry
}

type Message struct {
	Type             string
	From, To, Term   int
	Index, IndexTerm int // the last entry of a candidate, the one before Entries, or one known to match
	Entries          []Entry
	Commit           int
	OK               bool
}

// IO is the disk and the network of a server. Save returns after the fsync.
type IO interface {
	Save(Durable)
	Send(Message)
	Acknowledge(data string) // tells a client that its write is committed
}

type Raft struct {
	Durable
	Role        string
	Commit      int
	id, size    int
	batch       int // the most entries in a message; 0 is any number
	io          IO
	votes       map[int]bool
	next, match []int
}

func NewRaft(id, size, batch int, saved Durable, io IO) *Raft {
	return &Raft{Durable: saved, Role: "follower", id: id, size: size, batch: batch, io: io}
}

func (r *Raft) Timeout() {
	if r.Role == "leader" {
		return
	}
	r.Role, r.Term, r.Vote, r.votes = "candidate", r.Term+1, r.id, map[int]bool{}
	r.io.Save(r.Durable)
	for to := 1; to <= r.size; to++ {
		if to != r.id {
			r.send(to, Message{Type: "RequestVote", Index: len(r.Log), IndexTerm: r.termAt(len(r.Log))})
		}
	}
	r.countVote(r.id)
}

func (r *Raft) Heartbeat() {
	for to := 1; to <= r.size; to++ {
		if r.Role == "leader" && to != r.id {
			r.sendEntries(to)
		}
	}
}

// Propose appends a write, and returns whether it was accepted. Only a leader accepts writes.
func (r *Raft) Propose(data string) bool {
	if r.Role != "leader" {
		return false
	}
	r.Log = append(r.Log, Entry{r.Term, data})
	r.io.Save(r.Durable)
	r.countMatch(r.id, len(r.Log))
	r.Heartbeat()
	return true
}

func (r *Raft) Receive(m Message) {
	if m.Term > r.Term {
		r.Role, r.Term, r.Vote = "follower", m.Term, 0
		r.io.Save(r.Durable)
	}
	switch {
	case m.Type == "RequestVote":
		r.handleRequestVote(m)
	case m.Type == "AppendEntries":
		r.handleAppendEntries(m)
	case m.Term < r.Term: // a response of an older term
	case m.Type == "RequestVoteResponse" && r.Role == "candidate" && m.OK:
		r.countVote(m.From)
	case m.Type == "AppendEntriesResponse" && r.Role == "leader":
		if m.OK {
			r.countMatch(m.From, m.Index)
		} else if m.Index+1 < r.next[m.From] {
			r.next[m.From] = m.Index + 1
			r.sendEntries(m.From)
		}
	}
}

func (r *Raft) handleRequestVote(m Message) {
	lastTerm := r.termAt(len(r.Log))
	upToDate := m.IndexTerm > lastTerm || (m.IndexTerm == lastTerm && m.Index >= len(r.Log))
	granted := m.Term == r.Term && upToDate && (r.Vote == 0 || r.Vote == m.From)
	if granted {
		r.Vote = m.From
		r.io.Save(r.Durable)
	}
	r.send(m.From, Message{Type: "RequestVoteResponse", OK: granted})
}

func (r *Raft) handleAppendEntries(m Message) {
	if m.Term == r.Term {
		r.Role = "follower"
	}
	if m.Term < r.Term || m.Index > len(r.Log) || r.termAt(m.Index) != m.IndexTerm {
		r.send(m.From, Message{Type: "AppendEntriesResponse", Index: r.Commit})
		return
	}
	index := m.Index
	for _, entry := range m.Entries {
		index++
		if index > len(r.Log) || r.termAt(index) != entry.Term {
			r.Log = append(r.Log[:index-1], entry)
		}
	}
	r.io.Save(r.Durable)
	r.Commit = max(r.Commit, min(m.Commit, index))
	r.send(m.From, Message{Type: "AppendEntriesResponse", OK: true, Index: index})
}

func (r *Raft) countVote(voter int) {
	r.votes[voter] = true
	if len(r.votes) > r.size/2 {
		r.Role, r.next, r.match = "leader", make([]int, r.size+1), make([]int, r.size+1)
		for id := range r.next {
			r.next[id] = len(r.Log) + 1
		}
		r.Heartbeat()
	}
}

func (r *Raft) countMatch(id, index int) {
	r.match[id] = max(r.match[id], index)
	r.next[id] = r.match[id] + 1
	for ; index > r.Commit; index-- {
		copies := 0
		for _, match := range r.match {
			if match >= index {
				copies++
			}
		}
		if copies > r.size/2 && r.termAt(index) == r.Term {
			r.Commit = index
			r.io.Acknowledge(r.Log[index-1].Data)
		}
	}
}

func (r *Raft) sendEntries(to int) {
	prev := r.next[to] - 1
	entries := r.Log[prev:]
	if r.batch > 0 {
		entries = entries[:min(r.batch, len(entries))]
	}
	r.send(to, Message{
		Type: "AppendEntries", Index: prev, IndexTerm: r.termAt(prev),
		Entries: slices.Clone(entries), Commit: r.Commit,
	})
}

func (r *Raft) send(to int, m Message) {
	m.From, m.To, m.Term = r.id, to, r.Term
	r.io.Send(m)
}

func (r *Raft) termAt(index int) int {
	if index == 0 {
		return 0
	}
	return r.Log[index-1].Term
}
