// An adapter for a Raft with goroutines, sleeps and blocking calls. Change the places marked LIBRARY.
// It is a test, because only tests may use testing/synctest; so it can also read the private fields of the library.
//
//	go test -c -o adapter
//	raftproof judge adapter ./adapter

package raft

import (
	"slices"
	"testing"

	"raftproof/kit"
)

func TestAdapter(t *testing.T) {
	kit.Serve(kit.Library[message]{
		Name: "a Raft with goroutines",
		New:  func(host *kit.Host[message]) kit.Server[message] { return &server{t: t, host: host} },
		Can:  []string{"applied"}, // not "run": no hash can see where a goroutine waits
	})
}

type server struct {
	t    *testing.T
	host *kit.Host[message]
	disk Durable

	process *process
	raft    *Raft
	machine []Entry
}

// LIBRARY: its transport.
type network struct{ *process }

func (n network) RequestVote(to int, args RequestVoteArgs) (RequestVoteReply, bool) {
	return callPeer[RequestVoteReply](n.process, to, args)
}

func (n network) AppendEntries(to int, args AppendEntriesArgs) (AppendEntriesReply, bool) {
	return callPeer[AppendEntriesReply](n.process, to, args)
}

func (s *server) Receive(m message) {
	s.process.deliver(m, func(args any) any {
		if vote, isVote := args.(RequestVoteArgs); isVote {
			return s.raft.RequestVote(vote)
		}
		return s.raft.AppendEntries(args.(AppendEntriesArgs))
	})
}

// LIBRARY: create a server from its disk alone. All its channels and goroutines must be made within do.
func (s *server) Start() {
	s.process, s.machine = newProcess(s.t, s.host), nil
	s.process.do(func() {
		apply := make(chan Entry)
		save := func(state Durable) { s.disk = copyOf(state) }
		s.raft = New(int(s.host.ID), len(s.host.FirstMembers), copyOf(s.disk), save, network{s.process}, apply)
		go func() {
			for entry := range apply {
				s.machine = append(s.machine, entry)
			}
		}()
	})
}

func copyOf(d Durable) Durable { return Durable{d.CurrentTerm, d.VotedFor, slices.Clone(d.Log)} }

// Crash keeps the disk as it was: goroutines may still write while they end.
func (s *server) Crash() {
	disk := s.disk
	s.process.crash(s.raft.Kill)
	s.disk = disk
}

// Timeout moves the clock until the library starts an election by itself.
func (s *server) Timeout() {
	if before := s.State(); before.Role != "leader" {
		s.process.do(func() { s.process.waitUntil(func() bool { return s.State().Term > before.Term }) })
	}
}

func (s *server) Heartbeat() {
	if s.State().Role == "leader" && len(s.host.FirstMembers) > 1 {
		s.process.do(func() { s.process.waitUntil(s.process.hasSent) })
	}
}

// LIBRARY: request a write. Use `go` if this blocks until the entry is committed.
func (s *server) Propose(value string) { s.process.do(func() { s.raft.Start(value) }) }

// LIBRARY: read the state and the log. All goroutines are blocked now, so this needs no lock.
func (s *server) State() kit.State {
	r := s.raft
	return kit.State{
		Term: uint64(r.CurrentTerm), Vote: kit.ID(r.VotedFor), Role: r.role, Commit: uint64(r.commitIndex),
		Last: uint64(len(r.Log)),
	}
}

func (s *server) Log() []kit.Entry     { return entriesOf(s.raft.Log) }
func (s *server) Applied() []kit.Entry { return entriesOf(s.machine) }

// LIBRARY: translate its messages and entries.
func (s *server) Describe(m message) kit.Message {
	switch reply := m.reply.(type) {
	case RequestVoteReply:
		return kit.Message{Type: "RequestVoteResponse", Term: uint64(reply.Term), OK: reply.VoteGranted}
	case AppendEntriesReply:
		args := m.args.(AppendEntriesArgs)
		last := uint64(args.PrevLogIndex + len(args.Entries))
		return kit.Message{Type: "AppendEntriesResponse", Term: uint64(reply.Term), OK: reply.Success, Index: last}
	}
	if args, isVote := m.args.(RequestVoteArgs); isVote {
		return kit.Message{
			Type: "RequestVote", Term: uint64(args.Term), Index: uint64(args.LastLogIndex), IndexTerm: uint64(args.LastLogTerm),
		}
	}
	args := m.args.(AppendEntriesArgs)
	return kit.Message{
		Type: "AppendEntries", Term: uint64(args.Term), Index: uint64(args.PrevLogIndex), IndexTerm: uint64(args.PrevLogTerm),
		Entries: entriesOf(args.Entries), Commit: uint64(args.LeaderCommit),
	}
}

func entriesOf(log []Entry) (entries []kit.Entry) {
	for _, entry := range log {
		entries = append(entries, kit.Entry{Term: uint64(entry.Term), Data: entry.Command})
	}
	return entries
}
