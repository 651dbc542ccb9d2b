package kit

import (
	"encoding/json"
	"reflect"
	"slices"
)

// The requests and responses of docs/reference/adapter-protocol.md, and the steps of docs/reference/traces.md.

type request struct {
	Do, Server, Value, Member, To, Read string
	Message, Batch                      int
	Servers, Spares, Add, Remove        []string
	Seed                                int64
	Options                             map[string]int
	Ticks                               bool
	LaggingApply                        bool `json:"lagging_apply"`
	PreVote                             bool `json:"pre_vote"`
	PendingWrites                       bool `json:"pending_writes"`
	HearsLeader                         bool `json:"hears_leader"`
	CrashAfter                          *int `json:"crash_after"`
	Tapes                               []request
	Operations, Network                 string // of a tape
	Patience                            int
	Events                              bool
}

type response struct {
	Peer        string           `json:"peer,omitempty"`
	Header      *header          `json:"header,omitempty"`
	Can         []string         `json:"can,omitempty"`
	Promises    []string         `json:"promises,omitempty"`
	Options     map[string][]int `json:"options,omitempty"`
	Clock       *Clock           `json:"clock,omitempty"`
	Kit         string           `json:"kit,omitempty"`
	Steps       *[]step          `json:"steps,omitempty"`
	Error       string           `json:"error,omitempty"`
	Traceback   []frame          `json:"traceback,omitempty"`
	Unsupported string           `json:"unsupported,omitempty"`
	Played      *[]playedTape    `json:"played,omitempty"`
}

type header struct {
	Format            string   `json:"format"`
	Servers           []string `json:"servers"`
	Network           string   `json:"network,omitempty"`
	ConfigurationFrom string   `json:"configuration_from,omitempty"`
	PendingWrites     bool     `json:"pending_writes,omitempty"`
}

type step struct {
	Server       string            `json:"server"`
	Event        string            `json:"event"`
	Message      json.RawMessage   `json:"message,omitempty"`
	Read         string            `json:"read,omitempty"`
	State        state             `json:"state"`
	Log          *change           `json:"log,omitempty"`
	Applied      *change           `json:"applied,omitempty"`
	Answers      []answer          `json:"answers,omitempty"`
	Refused      []string          `json:"refused,omitempty"`
	Acknowledged []string          `json:"acknowledged,omitempty"`
	Sends        []json.RawMessage `json:"sends"`
	Disk         *disk             `json:"disk,omitempty"`
	Pending      int               `json:"pending,omitempty"`
	LostWrite    bool              `json:"lost_write,omitempty"`
}

type disk struct {
	Term uint64  `json:"term"`
	Vote *string `json:"vote"`
	Log  *change `json:"log,omitempty"`
}

type state struct {
	Term          uint64             `json:"term"`
	Vote          *string            `json:"vote"`
	Role          string             `json:"role"`
	Commit        uint64             `json:"commit"`
	Last          uint64             `json:"last"`
	Match         *map[string]uint64 `json:"match,omitempty"` // an empty map shows that the last follower was removed
	Configuration *configuration     `json:"configuration,omitempty"`
}

type configuration struct {
	Voters   []string `json:"voters,omitempty"`
	Outgoing []string `json:"outgoing,omitempty"`
	Learners []string `json:"learners,omitempty"`
}

type change struct {
	Keep    int     `json:"keep"`
	Entries []entry `json:"entries"`
}

type entry struct {
	Term          uint64         `json:"term"`
	Data          string         `json:"data,omitempty"`
	Configuration *configuration `json:"configuration,omitempty"`
}

type answer struct {
	Read    string `json:"read"`
	Applied uint64 `json:"applied"`
}

// names are the names of the servers 1, 2 and so on. Its methods translate from IDs to names.
type names []string

func (n names) id(name string) ID { return ID(slices.Index(n, name) + 1) }

func (n names) of(id ID) string { return n[id-1] }

func (n names) ids(some []string) (ids []ID) {
	for _, name := range some {
		ids = append(ids, n.id(name))
	}
	return ids
}

func (n names) sorted(ids []ID) (some []string) {
	for _, id := range ids {
		some = append(some, n.of(id))
	}
	slices.Sort(some)
	return some
}

func (n names) configuration(m *Members) *configuration {
	if m == nil {
		return nil
	}
	return &configuration{n.sorted(m.Voters), n.sorted(m.Outgoing), n.sorted(m.Learners)}
}

func (n names) state(s State) state {
	out := state{Term: s.Term, Role: s.Role, Commit: s.Commit, Last: s.Last, Configuration: n.configuration(s.Members)}
	if s.Vote != 0 {
		out.Vote = &n[s.Vote-1]
	}
	if s.Match != nil {
		out.Match = &map[string]uint64{}
	}
	for id, index := range s.Match {
		(*out.Match)[n.of(id)] = index
	}
	return out
}

// diskChange returns the disk for a step, or nil if it is as it was.
func (n names) diskChange(before, after Disk) *disk {
	log := n.change(before.Log, after.Log)
	if log == nil && before.Term == after.Term && before.Vote == after.Vote {
		return nil
	}
	return &disk{after.Term, n.state(State{Vote: after.Vote}).Vote, log}
}

func (n names) entries(entries []Entry) []entry {
	out := []entry{}
	for _, e := range entries {
		out = append(out, entry{e.Term, e.Data, n.configuration(e.Members)})
	}
	return out
}

// change returns what has become of a list of entries, or nil if it is as it was.
func (n names) change(before, after []Entry) *change {
	keep := 0
	for keep < min(len(before), len(after)) && isSame(before[keep], after[keep]) {
		keep++
	}
	if keep == len(before) && keep == len(after) {
		return nil
	}
	return &change{keep, n.entries(after[keep:])}
}

func isSame(a, b Entry) bool {
	return a == b || (a.Term == b.Term && a.Data == b.Data && reflect.DeepEqual(a.Members, b.Members))
}

func (n names) message(id int, from, to ID, m Message) json.RawMessage {
	out := map[string]any{"id": id, "type": m.Type, "from": n.of(from), "to": n.of(to), "term": m.Term}
	switch m.Type {
	case "RequestVote", "PreVote", "Fetch":
		out["last_index"], out["last_term"] = m.Index, m.IndexTerm
	case "RequestVoteResponse", "PreVoteResponse":
		out["granted"] = m.OK
	case "AppendEntries":
		out["prev_index"], out["prev_term"] = m.Index, m.IndexTerm
		out["entries"], out["commit"] = n.entries(m.Entries), m.Commit
	case "AppendEntriesResponse":
		if out["success"] = m.OK; m.OK {
			out["index"] = m.Index
		}
	case "Heartbeat":
		out["commit"] = m.Commit
	case "InstallSnapshot":
		out["index"], out["index_term"], out["configuration"] = m.Index, m.IndexTerm, n.configuration(m.Members)
	case "HeartbeatResponse", "TimeoutNow":
	default:
		out["type"], out["what"] = "Other", m.Type
	}
	text, err := json.Marshal(out)
	must(err)
	return text
}
