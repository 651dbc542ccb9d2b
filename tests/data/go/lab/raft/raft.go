// Package raft is a small Raft behind the interface of the 6.824 / 6.5840 lab. It is only a subject for the tests of
// `judge lab`, which plant bugs in copies of it: see tests/checker/judging/threads/lab/bugs.py.
package raft

import (
	"bytes"
	"encoding/gob"
	"math/rand"
	"slices"
	"sync"
	"time"

	"lab/labrpc"
)

const (
	heartbeatInterval = 100 * time.Millisecond
	electionTimeout   = 300 * time.Millisecond // and up to as much again
)

type ApplyMsg struct {
	CommandValid bool
	Command      any
	CommandIndex int

	SnapshotValid               bool
	Snapshot                    []byte
	SnapshotTerm, SnapshotIndex int
}

type Entry struct {
	Term    int
	Command any
}

type Durable struct {
	CurrentTerm, VotedFor int
	Base                  int // the index of Log[0], which stands for the snapshot
	Log                   []Entry
}

type (
	RequestVoteArgs  struct{ Term, CandidateId, LastLogIndex, LastLogTerm int }
	RequestVoteReply struct {
		Term        int
		VoteGranted bool
	}
	AppendEntriesArgs struct {
		Term, PrevLogIndex, PrevLogTerm, LeaderCommit int
		Entries                                       []Entry
	}
	AppendEntriesReply struct {
		Term, NextIndex int
		Success         bool
	}
	InstallSnapshotArgs struct {
		Term, LastIncludedIndex, LastIncludedTerm int
		Data                                      []byte
	}
	InstallSnapshotReply struct{ Term int }
)

type Raft struct {
	mu sync.Mutex
	Durable
	peers     []*labrpc.ClientEnd
	me        int
	persister *Persister
	applyCh   chan ApplyMsg
	snapshot  []byte

	role                     string
	deadline                 time.Time
	commitIndex, lastApplied int
	committed                *sync.Cond
	nextIndex, matchIndex    []int
}

func Make(peers []*labrpc.ClientEnd, me int, persister *Persister, applyCh chan ApplyMsg) *Raft {
	r := &Raft{peers: peers, me: me, persister: persister, applyCh: applyCh, role: "follower"}
	state, snapshot := persister.Read()
	if gob.NewDecoder(bytes.NewReader(state)).Decode(&r.Durable) != nil {
		r.Durable = Durable{VotedFor: -1, Log: []Entry{{}}}
	}
	r.snapshot, r.commitIndex, r.lastApplied, r.committed = snapshot, r.Base, r.Base, sync.NewCond(&r.mu)
	r.resetTimer()
	go r.watchTimer()
	go r.applyCommitted()
	return r
}

func (r *Raft) GetState() (int, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.CurrentTerm, r.role == "leader"
}

func (r *Raft) Start(command any) (int, int, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.role != "leader" {
		return -1, -1, false
	}
	r.Log = append(r.Log, Entry{r.CurrentTerm, command})
	r.persist()
	r.broadcast()
	return r.lastIndex(), r.CurrentTerm, true
}

func (r *Raft) Snapshot(index int, snapshot []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if index > r.Base {
		r.Log, r.Base, r.snapshot = slices.Clone(r.Log[index-r.Base:]), index, snapshot
		r.persist()
	}
}

// Handlers

func (r *Raft) RequestVote(args *RequestVoteArgs, reply *RequestVoteReply) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.observeTerm(args.Term)
	lastTerm := r.termAt(r.lastIndex())
	isUpToDate := args.LastLogTerm > lastTerm || args.LastLogTerm == lastTerm && args.LastLogIndex >= r.lastIndex()
	if args.Term == r.CurrentTerm && (r.VotedFor < 0 || r.VotedFor == args.CandidateId) && isUpToDate {
		r.VotedFor, reply.VoteGranted = args.CandidateId, true
		r.persist()
		r.resetTimer()
	}
	reply.Term = r.CurrentTerm
}

func (r *Raft) AppendEntries(args *AppendEntriesArgs, reply *AppendEntriesReply) {
	r.mu.Lock()
	defer r.mu.Unlock()
	isCurrent := r.follow(args.Term)
	reply.Term, reply.NextIndex = r.CurrentTerm, r.commitIndex+1
	if !isCurrent || !r.has(args.PrevLogIndex, args.PrevLogTerm) {
		return
	}
	for i, entry := range args.Entries {
		if index := args.PrevLogIndex + 1 + i; !r.has(index, entry.Term) {
			r.Log = append(r.Log[:index-r.Base], args.Entries[i:]...)
			r.persist()
			break
		}
	}
	r.commit(min(args.LeaderCommit, args.PrevLogIndex+len(args.Entries)))
	reply.Success = true
}

func (r *Raft) InstallSnapshot(args *InstallSnapshotArgs, reply *InstallSnapshotReply) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.follow(args.Term) {
		if !r.has(args.LastIncludedIndex, args.LastIncludedTerm) {
			r.Log, r.Base, r.snapshot = []Entry{{Term: args.LastIncludedTerm}}, args.LastIncludedIndex, args.Data
			r.persist()
		}
		r.commit(args.LastIncludedIndex)
	}
	reply.Term = r.CurrentTerm
}

// Goroutines

func (r *Raft) watchTimer() {
	for ; ; time.Sleep(25 * time.Millisecond) {
		r.mu.Lock()
		if isDue := time.Now().After(r.deadline); isDue && r.role == "leader" {
			r.broadcast()
		} else if isDue {
			r.campaign()
		}
		r.mu.Unlock()
	}
}

func (r *Raft) askForVote(to int, args *RequestVoteArgs, votes *int) {
	var reply RequestVoteReply
	if !r.peers[to].Call("Raft.RequestVote", args, &reply) {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.observeTerm(reply.Term)
	if reply.VoteGranted && r.role == "candidate" && r.CurrentTerm == args.Term {
		if *votes++; *votes > len(r.peers)/2 {
			r.becomeLeader()
		}
	}
}

func (r *Raft) sendEntries(to int, args *AppendEntriesArgs) {
	var reply AppendEntriesReply
	if !r.peers[to].Call("Raft.AppendEntries", args, &reply) {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.observeTerm(reply.Term); r.role != "leader" || r.CurrentTerm != args.Term {
		return
	}
	if reply.Success {
		r.countMatch(to, args.PrevLogIndex+len(args.Entries))
	} else {
		r.nextIndex[to] = min(r.nextIndex[to], max(reply.NextIndex, r.matchIndex[to]+1))
	}
}

func (r *Raft) sendSnapshot(to int, args *InstallSnapshotArgs) {
	var reply InstallSnapshotReply
	if !r.peers[to].Call("Raft.InstallSnapshot", args, &reply) {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.observeTerm(reply.Term); r.role == "leader" && r.CurrentTerm == args.Term {
		r.countMatch(to, args.LastIncludedIndex)
	}
}

func (r *Raft) applyCommitted() {
	for {
		r.mu.Lock()
		for r.lastApplied >= r.commitIndex {
			r.committed.Wait()
		}
		m := r.nextToApply()
		r.mu.Unlock()
		r.applyCh <- m
	}
}

// The remaining methods need the lock.

func (r *Raft) lastIndex() int       { return r.Base + len(r.Log) - 1 }
func (r *Raft) termAt(index int) int { return r.Log[index-r.Base].Term }

// has counts the entries in the snapshot as equal: they are committed.
func (r *Raft) has(index, term int) bool {
	return index <= r.Base || index <= r.lastIndex() && r.termAt(index) == term
}

func (r *Raft) resetTimer() {
	r.deadline = time.Now().Add(electionTimeout + time.Duration(rand.Int63n(int64(electionTimeout))))
}

func (r *Raft) persist() {
	var state bytes.Buffer
	gob.NewEncoder(&state).Encode(r.Durable)
	r.persister.Save(state.Bytes(), r.snapshot)
}

func (r *Raft) observeTerm(term int) {
	if term > r.CurrentTerm {
		r.CurrentTerm, r.VotedFor, r.role = term, -1, "follower"
		r.persist()
	}
}

func (r *Raft) follow(term int) bool {
	if r.observeTerm(term); term == r.CurrentTerm {
		r.role = "follower"
		r.resetTimer()
	}
	return term == r.CurrentTerm
}

func (r *Raft) campaign() {
	r.CurrentTerm, r.VotedFor, r.role = r.CurrentTerm+1, r.me, "candidate"
	r.persist()
	r.resetTimer()
	args, votes := RequestVoteArgs{r.CurrentTerm, r.me, r.lastIndex(), r.termAt(r.lastIndex())}, 1
	for to := range r.peers {
		if to != r.me {
			go r.askForVote(to, &args, &votes)
		}
	}
}

func (r *Raft) becomeLeader() {
	r.role, r.nextIndex, r.matchIndex = "leader", make([]int, len(r.peers)), make([]int, len(r.peers))
	for to := range r.peers {
		r.nextIndex[to] = r.lastIndex() + 1
	}
	r.broadcast()
}

func (r *Raft) broadcast() {
	r.deadline = time.Now().Add(heartbeatInterval)
	for to := range r.peers {
		if previous := r.nextIndex[to] - 1; to != r.me && previous < r.Base {
			go r.sendSnapshot(to, &InstallSnapshotArgs{r.CurrentTerm, r.Base, r.termAt(r.Base), r.snapshot})
		} else if to != r.me {
			entries := slices.Clone(r.Log[previous+1-r.Base:])
			go r.sendEntries(to, &AppendEntriesArgs{r.CurrentTerm, previous, r.termAt(previous), r.commitIndex, entries})
		}
	}
}

func (r *Raft) countMatch(to, index int) {
	r.matchIndex[to] = max(r.matchIndex[to], min(index, r.lastIndex()))
	r.nextIndex[to], r.matchIndex[r.me] = r.matchIndex[to]+1, r.lastIndex()
	sorted := slices.Clone(r.matchIndex)
	slices.Sort(sorted)
	if index := sorted[(len(sorted)-1)/2]; index > r.commitIndex && r.termAt(index) == r.CurrentTerm {
		r.commit(index)
	}
}

func (r *Raft) commit(index int) {
	r.commitIndex = max(r.commitIndex, index)
	r.committed.Signal()
}

func (r *Raft) nextToApply() ApplyMsg {
	if r.lastApplied < r.Base {
		r.lastApplied = r.Base
		return ApplyMsg{SnapshotValid: true, Snapshot: r.snapshot, SnapshotIndex: r.Base, SnapshotTerm: r.termAt(r.Base)}
	}
	r.lastApplied++
	return ApplyMsg{CommandValid: true, Command: r.Log[r.lastApplied-r.Base].Command, CommandIndex: r.lastApplied}
}
