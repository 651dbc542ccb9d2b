// This file is a small Raft in the style of most courses: a mutex, goroutines that sleep, and blocking calls.
// Replace it with yours. It knows nothing of raftproof.

package main

import (
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

const (
	heartbeatInterval = 100 * time.Millisecond
	electionTimeout   = 300 * time.Millisecond // and up to as much again
	pollInterval      = 10 * time.Millisecond
)

type Entry struct {
	Term    int
	Command string
}

// Durable is the state that survives a crash. Servers count from 1; VotedFor is 0 without a vote.
type Durable struct {
	CurrentTerm, VotedFor int
	Log                   []Entry
}

type (
	RequestVoteArgs  struct{ Term, Candidate, LastLogIndex, LastLogTerm int }
	RequestVoteReply struct {
		Term        int
		VoteGranted bool
	}
	AppendEntriesArgs struct {
		Term, PrevLogIndex, PrevLogTerm, LeaderCommit int
		Entries                                       []Entry
	}
	AppendEntriesReply struct {
		Term, CommitIndex int
		Success           bool
	}
)

// A Network calls other servers. A call blocks; after a timeout, it returns false.
type Network interface {
	RequestVote(to int, args RequestVoteArgs) (RequestVoteReply, bool)
	AppendEntries(to int, args AppendEntriesArgs) (AppendEntriesReply, bool)
}

type Raft struct {
	mu sync.Mutex
	Durable
	me, size    int
	network     Network
	save        func(Durable)
	role        string
	deadline    time.Time
	commitIndex int
	committed   *sync.Cond
	next, match []int
	isKilled    bool
}

// New starts a server. It sends the committed entries to apply, and closes that channel after Kill.
func New(me, size int, saved Durable, save func(Durable), network Network, apply chan<- Entry) *Raft {
	r := &Raft{Durable: saved, me: me, size: size, save: save, network: network, role: "follower"}
	r.committed = sync.NewCond(&r.mu)
	r.resetTimer()
	go r.watchTimer()
	go r.applyCommitted(apply)
	return r
}

func (r *Raft) Kill() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.isKilled, r.role = true, "follower"
	r.committed.Signal()
}

// Start appends a command if this server leads.
func (r *Raft) Start(command string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.role == "leader" {
		r.Log = append(r.Log, Entry{r.CurrentTerm, command})
		r.save(r.Durable)
		r.countMatch(r.me, len(r.Log))
		r.broadcast()
	}
}

func (r *Raft) RequestVote(args RequestVoteArgs) RequestVoteReply {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.observeTerm(args.Term)
	lastTerm := r.termAt(len(r.Log))
	isUpToDate := args.LastLogTerm > lastTerm || (args.LastLogTerm == lastTerm && args.LastLogIndex >= len(r.Log))
	granted := args.Term == r.CurrentTerm && isUpToDate && (r.VotedFor == 0 || r.VotedFor == args.Candidate)
	if granted {
		r.VotedFor = args.Candidate
		r.save(r.Durable)
		r.resetTimer()
	}
	return RequestVoteReply{r.CurrentTerm, granted}
}

func (r *Raft) AppendEntries(args AppendEntriesArgs) AppendEntriesReply {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.observeTerm(args.Term)
	if args.Term == r.CurrentTerm {
		r.role = "follower"
		r.resetTimer()
	}
	index := args.PrevLogIndex
	if args.Term < r.CurrentTerm || index > len(r.Log) || r.termAt(index) != args.PrevLogTerm {
		return AppendEntriesReply{r.CurrentTerm, r.commitIndex, false}
	}
	for _, entry := range args.Entries {
		if index++; index > len(r.Log) || r.termAt(index) != entry.Term {
			r.Log = append(r.Log[:index-1], entry)
		}
	}
	r.save(r.Durable)
	r.commit(min(args.LeaderCommit, index))
	return AppendEntriesReply{r.CurrentTerm, r.commitIndex, true}
}

// Goroutines

func (r *Raft) watchTimer() {
	for isKilled := false; !isKilled; time.Sleep(pollInterval) {
		r.mu.Lock()
		if isKilled = r.isKilled; !isKilled && r.role != "leader" && time.Now().After(r.deadline) {
			r.campaign()
		}
		r.mu.Unlock()
	}
}

func (r *Raft) askForVote(to int, args RequestVoteArgs, votes *int) {
	reply, ok := r.network.RequestVote(to, args)
	r.mu.Lock()
	defer r.mu.Unlock()
	// The world has moved on during the call: this may be another election.
	if r.observeTerm(reply.Term); ok && reply.VoteGranted && r.role == "candidate" && r.CurrentTerm == args.Term {
		r.countVote(votes)
	}
}

func (r *Raft) sendHeartbeats(term int) {
	for leads := true; leads; time.Sleep(heartbeatInterval) {
		r.mu.Lock()
		if leads = r.role == "leader" && r.CurrentTerm == term; leads {
			r.broadcast()
		}
		r.mu.Unlock()
	}
}

func (r *Raft) replicate(to int, args AppendEntriesArgs) {
	reply, ok := r.network.AppendEntries(to, args)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.observeTerm(reply.Term); !ok || r.role != "leader" || r.CurrentTerm != args.Term {
		return
	}
	if reply.Success {
		r.countMatch(to, args.PrevLogIndex+len(args.Entries))
	} else if next := max(reply.CommitIndex, r.match[to]) + 1; next < r.next[to] {
		r.next[to] = next
		go r.replicate(to, r.entriesFor(to))
	}
}

func (r *Raft) applyCommitted(apply chan<- Entry) {
	defer close(apply)
	for applied := 0; ; applied++ {
		r.mu.Lock()
		for applied == r.commitIndex && !r.isKilled {
			r.committed.Wait()
		}
		if r.isKilled {
			r.mu.Unlock()
			return
		}
		entry := r.Log[applied]
		r.mu.Unlock()
		apply <- entry
	}
}

// The remaining methods need the lock.

func (r *Raft) resetTimer() { r.deadline = time.Now().Add(electionTimeout + rand.N(electionTimeout)) }

func (r *Raft) observeTerm(term int) {
	if term > r.CurrentTerm {
		r.role, r.CurrentTerm, r.VotedFor = "follower", term, 0
		r.save(r.Durable)
	}
}

func (r *Raft) campaign() {
	r.role, r.CurrentTerm, r.VotedFor = "candidate", r.CurrentTerm+1, r.me
	r.save(r.Durable)
	r.resetTimer()
	votes := new(int)
	for to := 1; to <= r.size; to++ {
		if to != r.me {
			go r.askForVote(to, RequestVoteArgs{r.CurrentTerm, r.me, len(r.Log), r.termAt(len(r.Log))}, votes)
		}
	}
	r.countVote(votes)
}

func (r *Raft) countVote(votes *int) {
	if *votes++; *votes > r.size/2 {
		r.role, r.next, r.match = "leader", slices.Repeat([]int{len(r.Log) + 1}, r.size+1), make([]int, r.size+1)
		go r.sendHeartbeats(r.CurrentTerm)
	}
}

func (r *Raft) broadcast() {
	for to := 1; to <= r.size; to++ {
		if to != r.me {
			go r.replicate(to, r.entriesFor(to))
		}
	}
}

func (r *Raft) entriesFor(to int) AppendEntriesArgs {
	prev := r.next[to] - 1
	return AppendEntriesArgs{r.CurrentTerm, prev, r.termAt(prev), r.commitIndex, slices.Clone(r.Log[prev:])}
}

func (r *Raft) countMatch(id, index int) {
	r.match[id] = max(r.match[id], index)
	r.next[id] = r.match[id] + 1
	copies := 0
	for _, match := range r.match {
		if match >= index {
			copies++
		}
	}
	if copies > r.size/2 && r.termAt(index) == r.CurrentTerm {
		r.commit(index)
	}
}

func (r *Raft) commit(index int) {
	r.commitIndex = max(r.commitIndex, index)
	r.committed.Signal()
}

func (r *Raft) termAt(index int) int {
	if index == 0 {
		return 0
	}
	return r.Log[index-1].Term
}
