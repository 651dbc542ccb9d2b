// An adapter for `raftproof judge lockstep`. Change the places marked LIBRARY.
//
//	go build
//	raftproof judge lockstep --adapter ./adapter --check-adapter
//	raftproof judge lockstep --adapter ./adapter
package main

import (
	"encoding/json"
	"fmt"
	"math"
	"os"
	"slices"
	"strconv"
)

type object = map[string]any

type request struct {
	Do, Value       string
	Servers, Spares []string
	Server          int `json:",string"`
	Message         int
	CrashAfter      *int `json:"crash_after"`
}

type server struct {
	id          int
	raft        *Raft // nil after a crash
	disk        Durable
	reported    []Entry // the log as raftproof knows it
	outbox      []Message
	effectsLeft int // writes and messages until the crash
	lostWrite   bool
}

// LIBRARY: its storage. Copy the data: the disk must not share memory with the server.
func (s *server) Save(state Durable) {
	s.effectsLeft--
	s.lostWrite = s.effectsLeft < 0
	if !s.lostWrite {
		s.disk = Durable{state.Term, state.Vote, slices.Clone(state.Log)}
	}
}

// LIBRARY: its transport. Copy the message if the library reuses its memory.
func (s *server) Send(m Message) {
	s.effectsLeft--
	if s.effectsLeft >= 0 {
		s.outbox = append(s.outbox, m)
	}
}

type cluster struct {
	servers  []*server
	messages []Message // by id; a delivered message stays, because it may be delivered again
}

// LIBRARY: create a server from its disk alone.
func (c *cluster) start(s *server) {
	s.raft = NewRaft(s.id, len(c.servers), Durable{s.disk.Term, s.disk.Vote, slices.Clone(s.disk.Log)}, s)
}

func (c *cluster) begin(r request) object {
	if len(r.Spares) > 0 {
		return object{"unsupported": "no membership changes"}
	}
	*c = cluster{servers: make([]*server, len(r.Servers))}
	var steps []object
	for i := range c.servers {
		c.servers[i] = &server{id: i + 1, effectsLeft: math.MaxInt}
		c.start(c.servers[i])
		steps = append(steps, c.step(c.servers[i], "start", 0))
	}
	header := object{"format": "raftproof/trace/1", "servers": r.Servers, "network": "duplicating"}
	return object{"peer": "tiny Raft in Go", "header": header, "can": []string{"crash_after"}, "steps": steps}
}

func (c *cluster) respond(r request) (response object) {
	defer func() {
		if failure := recover(); failure != nil {
			response = object{"error": fmt.Sprint(failure)}
		}
	}()
	if r.Do == "begin" {
		return c.begin(r)
	}
	if r.Do == "deliver" {
		r.Server = c.messages[r.Message].To
	}
	s, event, commit := c.servers[r.Server-1], r.Do, 0
	if s.raft != nil {
		commit = s.raft.Commit
	}
	s.effectsLeft, s.lostWrite = math.MaxInt, false
	if r.CrashAfter != nil {
		s.effectsLeft = *r.CrashAfter
	}
	switch r.Do { // LIBRARY: give it the input, and let it finish all its work.
	case "timeout":
		s.raft.Timeout()
	case "heartbeat":
		s.raft.Heartbeat()
	case "propose":
		s.raft.Propose(r.Value)
	case "deliver":
		s.raft.Receive(c.messages[r.Message])
		event = "receive"
	case "restart":
		c.start(s)
		event = "start"
	case "crash":
		s.raft = nil
		return object{"steps": []object{}}
	default:
		return object{"unsupported": "unknown request"}
	}
	if s.lostWrite && len(s.outbox) == 0 { // No other server has seen this step: only the disk counts.
		c.start(s)
		s.raft.Commit, event = commit, "other"
	}
	step := c.step(s, event, r.Message)
	if r.CrashAfter != nil {
		s.raft = nil
	}
	return object{"steps": []object{step}}
}

// LIBRARY: read the state and the log of the running server.
func (c *cluster) step(s *server, event string, received int) object {
	r, log := s.raft, s.raft.Log
	state := object{"term": r.Term, "vote": name(r.Vote), "role": r.Role, "commit": r.Commit, "last": len(log)}
	step := object{"server": name(s.id), "event": event, "state": state}
	if event == "receive" {
		step["message"] = c.messageJSON(received)
	}
	if !slices.Equal(log, s.reported) {
		keep := 0
		for keep < min(len(log), len(s.reported)) && log[keep] == s.reported[keep] {
			keep++
		}
		step["log"] = object{"keep": keep, "entries": entriesJSON(log[keep:])}
		s.reported = slices.Clone(log)
	}
	sends := []object{}
	for _, m := range s.outbox {
		c.messages = append(c.messages, m)
		sends = append(sends, c.messageJSON(len(c.messages)-1))
	}
	step["sends"], s.outbox = sends, nil
	return step
}

// LIBRARY: translate its messages.
func (c *cluster) messageJSON(id int) object {
	m := c.messages[id]
	out := object{"id": id, "type": m.Type, "from": name(m.From), "to": name(m.To), "term": m.Term}
	switch m.Type {
	case "RequestVote":
		out["last_index"], out["last_term"] = m.Index, m.IndexTerm
	case "RequestVoteResponse":
		out["granted"] = m.OK
	case "AppendEntries":
		out["prev_index"], out["prev_term"] = m.Index, m.IndexTerm
		out["entries"], out["commit"] = entriesJSON(m.Entries), m.Commit
	case "AppendEntriesResponse":
		out["success"], out["index"] = m.OK, m.Index
	}
	return out
}

func entriesJSON(entries []Entry) []object {
	out := []object{}
	for _, entry := range entries {
		out = append(out, object{"term": entry.Term, "data": entry.Data})
	}
	return out
}

func name(id int) any {
	if id == 0 {
		return nil
	}
	return strconv.Itoa(id)
}

func main() {
	var c cluster
	in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for in.More() {
		var r request
		if err := in.Decode(&r); err != nil {
			panic(err)
		}
		if err := out.Encode(c.respond(r)); err != nil {
			panic(err)
		}
	}
}
