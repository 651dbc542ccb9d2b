// Connects a Raft with goroutines, sleeps and blocking calls to raftproof. Change the places marked LIBRARY.
//
//	raftproof judge threads .
package main

import (
	"slices"
	"strconv"
	"strings"

	"raftproof/deterministic"
	"raftproof/simulation"
)

func main() {
	simulation.Main(simulation.Library{
		Name:     "a Raft with goroutines",
		Start:    start,
		NewDisk:  func() simulation.Disk { return &disk{} },
		Describe: describe,
		// LIBRARY: its code. For another package, test the prefix of the function.
		IsTested: func(function, file string) bool {
			return strings.HasPrefix(function, "main.") && strings.HasSuffix(file, "/raft.go")
		},
	})
}

type server struct {
	host *simulation.Host
	raft *Raft
}

// LIBRARY: start a server from its disk alone. This library counts its servers from 1.
func start(host *simulation.Host) simulation.Server {
	d, apply := host.Disk.(*disk), make(chan Entry)
	go func() {
		for index := 1; ; index++ {
			host.Apply(index, entryOf(<-apply).Command)
		}
	}()
	return server{host, New(host.ID+1, host.Servers, copyOf(d.Durable), d.save, network{host}, apply)}
}

// LIBRARY: submit a command. This one does not say at which index.
func (s server) Propose(command int) (index, term int) {
	s.raft.Start(strconv.Itoa(command))
	return 0, 0
}

// LIBRARY: ask for the term and the role.
func (s server) Leadership() (term int, isLeader bool) {
	s.raft.mu.Lock()
	defer s.raft.mu.Unlock()
	return s.raft.CurrentTerm, s.raft.role == "leader"
}

// LIBRARY: read its variables, without a lock. If they are private, return false: only the cause of a finding is lost.
func (s server) State() (simulation.State, bool) {
	r := s.raft
	return simulation.State{Term: r.CurrentTerm, Vote: r.VotedFor - 1, Commit: r.commitIndex, Log: entriesOf(r.Log)}, true
}

// LIBRARY: its storage.
type disk struct{ Durable }

func (d *disk) save(state Durable) {
	deterministic.Point() // a real write takes time, and the server may crash before it
	d.Durable = copyOf(state)
}

func (d *disk) Copy() simulation.Disk { return &disk{copyOf(d.Durable)} }

func (d *disk) Has(index, command int) bool {
	return index <= len(d.Log) && entryOf(d.Log[index-1]).Command == command
}

func copyOf(d Durable) Durable { return Durable{d.CurrentTerm, d.VotedFor, slices.Clone(d.Log)} }

// LIBRARY: its transport.
type network struct{ host *simulation.Host }

func (n network) RequestVote(to int, args RequestVoteArgs) (RequestVoteReply, bool) {
	return call[RequestVoteReply](n.host, to, args)
}

func (n network) AppendEntries(to int, args AppendEntriesArgs) (AppendEntriesReply, bool) {
	return call[AppendEntriesReply](n.host, to, args)
}

func call[Reply any](host *simulation.Host, to int, args any) (Reply, bool) {
	answer, _ := host.Call(to-1, args)
	reply, ok := answer.(Reply)
	return reply, ok
}

func (s server) Handle(request any) any {
	if args, isVote := request.(RequestVoteArgs); isVote {
		return s.raft.RequestVote(args)
	}
	return s.raft.AppendEntries(request.(AppendEntriesArgs))
}

// LIBRARY: translate its messages and entries.
func describe(message any) simulation.Message {
	switch m := message.(type) {
	case RequestVoteArgs:
		return simulation.Message{Type: simulation.RequestVote, Term: m.Term, Index: m.LastLogIndex, IndexTerm: m.LastLogTerm}
	case RequestVoteReply:
		return simulation.Message{Type: simulation.RequestVote, Term: m.Term, OK: m.VoteGranted}
	case AppendEntriesArgs:
		return simulation.Message{
			Type: simulation.AppendEntries, Term: m.Term, Index: m.PrevLogIndex, IndexTerm: m.PrevLogTerm,
			Entries: entriesOf(m.Entries), Commit: m.LeaderCommit,
		}
	case AppendEntriesReply:
		return simulation.Message{Type: simulation.AppendEntries, Term: m.Term, OK: m.Success}
	}
	return simulation.Message{}
}

func entryOf(entry Entry) simulation.Entry {
	command, _ := strconv.Atoi(entry.Command)
	return simulation.Entry{Term: entry.Term, Command: command}
}

func entriesOf(log []Entry) (entries []simulation.Entry) {
	for _, entry := range log {
		entries = append(entries, entryOf(entry))
	}
	return entries
}
