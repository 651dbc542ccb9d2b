package kit

import (
	"bufio"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"reflect"
	"runtime"
	"runtime/debug"
	"slices"
)

// Serve responds to the requests on stdin, until it ends. The library's own output goes to stderr.
func Serve[M any](library Library[M]) {
	// Each request is short and waits for the last one. More threads, or a small heap, would only cost time.
	runtime.GOMAXPROCS(1)
	debug.SetGCPercent(1000)
	in, out := json.NewDecoder(bufio.NewReader(os.Stdin)), json.NewEncoder(os.Stdout)
	os.Stdout = os.Stderr
	c := cluster[M]{library: library}
	for in.More() {
		var r request
		must(in.Decode(&r))
		must(out.Encode(c.respond(r)))
	}
}

type cluster[M any] struct {
	library Library[M]
	begun   request
	names   names
	members []*member[M]
	sent    *messages[M]
}

func (c *cluster[M]) respond(r request) (result response) {
	defer reportPanic(&result)
	switch r.Do {
	case "begin":
		return c.begin(r)
	case "play":
		played := []playedTape{}
		for _, tape := range r.Tapes {
			played = append(played, c.play(tape, r.Patience, r.Events))
		}
		return response{Played: &played}
	case "deliver":
		if r.Message < 0 || r.Message >= len(c.sent.all) {
			return response{Error: fmt.Sprintf("there is no message %d", r.Message)}
		}
		return c.members[c.sent.all[r.Message].to-1].respond(r)
	}
	if !slices.Contains(c.names, r.Server) {
		return response{Error: "there is no server " + r.Server}
	}
	return c.members[c.names.id(r.Server)-1].respond(r)
}

func (c *cluster[M]) begin(r request) response {
	if len(r.Spares) > 0 && !slices.Contains(c.library.Can, "change") && !slices.Contains(c.library.Can, "change_voters") {
		return response{Unsupported: "no membership changes"}
	}
	if r.PendingWrites && !slices.Contains(c.library.Can, "pending_writes") {
		return response{Unsupported: "no pending writes"}
	}
	c.reset(r)
	steps := []step{}
	var promises []string
	for position, name := range c.names {
		member := c.newMember(name, c.sent)
		if promiser, canPromise := member.server.(Promiser); canPromise && position == 0 {
			promises = promiser.Promises()
		}
		c.members = append(c.members, member)
		steps = append(steps, member.steps(request{Do: "restart"})...)
	}
	first := header{"raftproof/trace/1", r.Servers, c.library.Network, c.library.ConfigurationFrom, r.PendingWrites}
	return response{
		Peer: c.library.Name, Header: &first, Can: slices.Concat(c.library.Can, []string{"play"}), Promises: promises, Steps: &steps,
		Options: c.library.Options, Clock: c.library.Clock, Kit: "go " + Version,
	}
}

// reset discards the servers of the last run, and takes the settings of the next.
func (c *cluster[M]) reset(r request) {
	for _, old := range c.members {
		old.discard()
	}
	c.begun, c.names, c.members = r, slices.Concat(r.Servers, r.Spares), nil
	c.sent = &messages[M]{}
	c.begun.Options = map[string]int{}
	for name, values := range c.library.Options {
		c.begun.Options[name] = values[0]
	}
	maps.Copy(c.begun.Options, r.Options)
}

func (c *cluster[M]) newMember(name string, sent *messages[M]) *member[M] {
	host := &Host[M]{
		ID: c.names.id(name), FirstMembers: c.names.ids(c.begun.Servers), Spares: c.names.ids(c.begun.Spares),
		PreVote: c.begun.PreVote, Batch: c.begun.Batch, Seed: c.begun.Seed, Options: c.begun.Options,
		LaggingApply: c.begun.LaggingApply, PendingWrites: c.begun.PendingWrites, Ticks: c.begun.Ticks,
		clock: c.library.Clock,
	}
	server := c.library.New(host)
	if _, hasTimers := server.(Timers); !hasTimers {
		c.declareOwnTimers(server)
	}
	return &member[M]{
		server: server, host: host, names: c.names, can: c.library.Can, messages: sent,
		hasPendingWrites: c.begun.PendingWrites,
	}
}

// declareOwnTimers adds the capabilities of a server that implements Ticker instead of Timers.
func (c *cluster[M]) declareOwnTimers(server Server[M]) {
	_, hasTick := server.(Ticker)
	_, hasTimeout := server.(interface{ Timeout() })
	_, hasHeartbeat := server.(interface{ Heartbeat() })
	if hasTimeout || hasHeartbeat || !hasTick || c.library.Clock == nil {
		panic("invalid server: expected both Timeout and Heartbeat, or only Tick with a Clock")
	}
	for _, capability := range []string{"tick", "own_timers", "play_own_timers"} {
		if !slices.Contains(c.library.Can, capability) {
			c.library.Can = append(slices.Clip(c.library.Can), capability)
		}
	}
}

// messages are the sent messages, by id.
type messages[M any] struct {
	all       []envelope[M]
	described []json.RawMessage
}

func (s *messages[M]) add(sent envelope[M], description Message, names names) json.RawMessage {
	id := len(s.all)
	s.all, s.described = append(s.all, sent), append(s.described, names.message(id, sent.from, sent.to, description))
	return s.described[id]
}

// A member is a server, and what raftproof knows of it.
type member[M any] struct {
	server   Server[M]
	host     *Host[M]
	names    names
	can      []string
	messages *messages[M]
	isUp     bool

	hasPendingWrites bool // otherwise each write is part of the step that has begun it

	state        State
	log, applied []Entry
	disk         Disk
}

var events = map[string]string{
	"restart": "start", "deliver": "receive", "timeout": "timeout", "heartbeat": "heartbeat", "propose": "propose",
	"change": "propose", "read": "read", "compact": "compact", "transfer": "transfer", "check_quorum": "check_quorum",
	"sync": "sync", "complete": "complete", "fail": "fail", "crash": "",
	"change_voters": "propose", "apply": "other", "tick": "other", "unreachable": "other",
}

var optional = []string{
	"change", "change_voters", "read", "compact", "transfer", "check_quorum", "apply", "tick", "unreachable",
}

// A step with one of these events is reported only if it has an effect.
var quietEvents = []string{"timeout", "heartbeat", "propose", "other"}

func (m *member[M]) respond(r request) (result response) {
	defer reportPanic(&result)
	if _, isKnown := events[r.Do]; !isKnown || (slices.Contains(optional, r.Do) && !slices.Contains(m.can, r.Do)) {
		return response{Unsupported: "this adapter does not know " + r.Do}
	}
	if _, hasTimers := m.server.(Timers); !hasTimers && (r.Do == "timeout" || r.Do == "heartbeat") {
		return response{Unsupported: "the library's own timers run, driven by tick"}
	}
	steps := m.steps(r)
	return response{Steps: &steps}
}

// take gives the server the input of a request.
func (m *member[M]) take(r *request) {
	m.host.prepare(r)
	switch r.Do {
	case "restart":
		m.server.Start()
		m.isUp = true
	case "crash":
		m.stop()
	case "deliver":
		m.server.Receive(m.messages.all[r.Message].message)
	case "timeout":
		m.server.(Timers).Timeout()
	case "heartbeat":
		m.server.(Timers).Heartbeat()
	case "propose":
		m.server.Propose(r.Value)
	case "change":
		m.server.(Changer).Change(m.names.id(r.Member), r.To)
	case "change_voters":
		m.server.(JointChanger).ChangeVoters(m.names.ids(r.Add), m.names.ids(r.Remove))
	case "apply":
		m.server.(LaggingApplier).Apply()
	case "tick":
		m.server.(Ticker).Tick()
	case "read":
		m.server.(Reader).Read(r.Read)
	case "compact":
		m.server.(Compacter).Compact()
	case "transfer":
		m.server.(Transferer).Transfer(m.names.id(r.Member))
	case "unreachable":
		m.server.(Disconnecter).Unreachable(m.names.id(r.Member))
	case "check_quorum":
		m.server.(QuorumChecker).CheckQuorum()
	case "sync":
		m.sync()
	case "complete":
		m.complete()
	case "fail":
		writes := m.host.writes
		m.host.writes = nil
		m.server.(Writer).Failed(writes)
	}
	for len(m.host.writes) > 0 && !m.hasPendingWrites && m.host.MayWrite() {
		m.complete()
	}
}

func (m *member[M]) sync() {
	m.server.(Writer).Store(m.host.writes[m.host.stored])
	m.host.stored++
}

func (m *member[M]) complete() {
	if m.host.stored == 0 {
		m.sync()
	}
	oldest := m.host.writes[0]
	m.host.writes, m.host.stored = m.host.writes[1:], m.host.stored-1
	m.server.(Writer).Written(oldest)
}

func (m *member[M]) stop() {
	if m.isUp {
		m.host.effectsLeft = 0 // a library that flushes as it closes must not save anything
		m.server.Crash()
	}
	m.isUp, m.host.writes, m.host.stored = false, nil, 0
}

// discard stops a server that is no longer needed. If it has failed before, it may panic again.
func (m *member[M]) discard() {
	defer reportPanic(new(response))
	m.stop()
}

// look takes the present state of the server as known.
func (m *member[M]) look() {
	m.state, m.log = m.server.State(), m.host.fillInMembers(nil, m.server.Log())
	if slices.Contains(m.can, "applied") {
		m.applied = m.host.fillInMembers(nil, m.server.(Applier).Applied())
	}
}

// steps executes a request.
func (m *member[M]) steps(r request) []step {
	if !m.isUp && r.Do != "restart" {
		return []step{}
	}
	m.take(&r)
	if r.CrashAfter != nil {
		defer m.stop()
	}
	if r.Do == "crash" {
		return []step{}
	}
	return m.wholeStep(r)
}

func (m *member[M]) wholeStep(r request) []step {
	state, log, applied := m.state, m.log, m.applied
	if r.Do == "restart" {
		applied = nil
	}
	m.look()
	s := step{
		Server: m.names.of(m.host.ID), Event: events[r.Do], State: m.names.state(m.state),
		Log: m.names.change(log, m.log), Sends: []json.RawMessage{},
		LostWrite: m.host.hasLostWrite && len(m.host.sent)+len(m.host.acknowledged) == 0,
	}
	s.Applied, s.Answers, s.Read = m.names.change(applied, m.applied), m.host.answers, r.Read
	s.Refused, s.Acknowledged = m.host.refused, m.host.acknowledged
	if r.Do == "deliver" {
		s.Message = m.messages.described[r.Message]
	}
	for _, sent := range m.host.sent {
		description := m.server.Describe(sent.message)
		description.Entries = m.host.fillInMembers(m.log[:min(description.Index, uint64(len(m.log)))], description.Entries)
		s.Sends = append(s.Sends, m.messages.add(sent, description, m.names))
	}
	if m.hasPendingWrites {
		before := m.disk
		m.disk = m.server.(Writer).Disk()
		m.disk.Log = m.host.fillInMembers(nil, m.disk.Log)
		s.Disk, s.Pending = m.names.diskChange(before, m.disk), len(m.host.writes)
	}
	isAlwaysShown := !slices.Contains(quietEvents, s.Event)
	tellsClient := len(s.Answers) > 0 || len(s.Refused) > 0 || len(s.Acknowledged) > 0
	hasOutput := s.Log != nil || s.Applied != nil || len(s.Sends) > 0 || tellsClient || s.Disk != nil || s.Pending > 0
	if isAlwaysShown || hasOutput || !reflect.DeepEqual(state, m.state) {
		return []step{s}
	}
	return []step{}
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}
