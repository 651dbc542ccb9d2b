package kit

// The cluster on which a tape plays: its servers, its network and its clocks. It allows the same events as raftproof's
// own driver, and gives them to the library through the same code as single requests.

import (
	"cmp"
	"slices"
	"strconv"
)

const (
	maxServers         = 16
	maxAwaitedTimeouts = 4
)

// A membership is a configuration as sets.
type membership struct{ voters, outgoing, learners set }

func membershipOf(members Members) membership {
	setOf := func(ids []ID) (servers set) {
		for _, id := range ids {
			servers |= 1 << (id - 1)
		}
		return servers
	}
	return membership{setOf(members.Voters), setOf(members.Outgoing), setOf(members.Learners)}
}

func (m membership) allVoters() set { return m.voters | m.outgoing }

func (m membership) members() set { return m.allVoters() | m.learners }

func (m membership) isQuorum(servers set) bool {
	isMajority := func(of set) bool { return 2*(servers&of).size() > of.size() }
	return isMajority(m.voters) && (m.outgoing == 0 || isMajority(m.outgoing))
}

// canBypass reports whether a quorum of this configuration can be disjoint from a quorum of another one.
func (m membership) canBypass(other membership) bool {
	for side := m.allVoters(); side != 0 && m != other; side = (side - 1) & m.allVoters() {
		if m.isQuorum(side) && other.isQuorum(^side) {
			return true
		}
	}
	return false
}

// A node is a server of a tape. The state and the log of its member are those after its last event.
type node[M any] struct {
	*member[M]
	isPaused, hasFailed bool
	applied             int
	latest, inUse       membership // the last configuration in its log, and the one that it reports
	snapshot            uint64     // the index up to which it may have compacted its log
	local, ignorance    uint32     // its abstract state, for features
}

// messageTypes are in the order of the bits of the operation "hold". All other types have the next bit.
var messageTypes = []string{
	"RequestVote", "RequestVoteResponse", "PreVote", "PreVoteResponse", "AppendEntries", "AppendEntriesResponse",
	"Heartbeat", "HeartbeatResponse", "InstallSnapshot", "TimeoutNow",
}

// A letter describes a sent message. It is the one at position among those that the event source has sent to its receiver.
type letter struct {
	from, to, source, position int
	kind                       int
	name                       string
	term, index                uint64
	isOK, isDelivered          bool
}

func (l *letter) isVoteRequest() bool { return l.name == "RequestVote" || l.name == "PreVote" }

func (l *letter) carriesLog() bool { return l.name == "AppendEntries" || l.name == "InstallSnapshot" }

// An event is an event of a schedule, as raftproof replays it.
type event struct {
	Number      int      `json:"number"`
	Do          string   `json:"do"`
	Server      string   `json:"server"`
	Sender      string   `json:"sender,omitempty"`
	Source      int      `json:"source,omitempty"`
	Position    int      `json:"position,omitempty"`
	MessageType string   `json:"message_type,omitempty"`
	Member      string   `json:"member,omitempty"`
	To          string   `json:"to,omitempty"`
	Add         []string `json:"add,omitempty"`
	Remove      []string `json:"remove,omitempty"`
	CrashAfter  *int     `json:"crash_after,omitempty"`
	HearsLeader bool     `json:"hears_leader,omitempty"`
}

type world[M any] struct {
	names                            names
	nodes                            []*node[M]
	everyone                         set
	can                              map[string]bool // the capabilities that this run can use
	hasTicks, hasLagging, hasPreVote bool
	ownsTimers                       bool // a timeout or a heartbeat then consists of ticks
	hasUnboundedDrift                bool // a clock has stood still or run alone, which no lease survives
	clock                            *Clock
	clocks                           clocks

	lastInput string // the last request, or the type of the message that it delivered

	network     string
	sent        *messages[M]
	letters     []letter
	waiting     []int
	lastArrived [maxServers][maxServers]int // for each link, 1 more than the id of its last delivered message

	steps, lastServer          int
	position, operationEvents  int // of the present operation
	milestones                 int // that the last event has reached
	hasChanged                 bool
	crashCountdown, crashAfter int
	withEvents                 bool
	events                     []event

	monitors
}

func newWorld[M any](c *cluster[M], tape request, withEvents bool) *world[M] {
	w := &world[M]{
		can: map[string]bool{}, hasTicks: tape.Ticks, hasLagging: tape.LaggingApply, hasPreVote: tape.PreVote,
		clock: c.library.Clock, network: cmp.Or(tape.Network, c.library.Network, "duplicating"), lastServer: -1,
		withEvents: withEvents,
	}
	for _, name := range c.library.Can {
		w.can[name] = true
	}
	w.can["crash_after"] = w.can["crash_after"] && !tape.PendingWrites
	w.can["blocking_writes"] = w.can["blocking_writes"] && tape.PendingWrites
	w.can["hears_leader"] = w.can["hears_leader"] && !tape.Ticks
	return w
}

func (w *world[M]) start(c *cluster[M], tape request) {
	c.reset(tape)
	w.names, w.sent, w.everyone = c.names, c.sent, 1<<len(c.names)-1
	w.monitors.begin(membership{voters: 1<<len(tape.Servers) - 1})
	for server, name := range c.names {
		c.members = append(c.members, c.newMember(name, c.sent))
		w.nodes = append(w.nodes, &node[M]{member: c.members[server]})
		w.clocks.restart(server)
		w.nodes[server].take(&request{Do: "restart"})
		w.post(server)
		w.look(server, &request{Do: "restart"})
	}
	w.ownsTimers = slices.Contains(c.library.Can, "own_timers")
	if w.clock != nil {
		w.clocks.allowance = int((1 + w.clock.MaxDrift) * unitsPerTick)
	}
}

func (w *world[M]) namesOf(servers set) []string {
	names := []string{}
	for server, name := range w.names {
		if servers.has(server) {
			names = append(names, name)
		}
	}
	return names
}

func (w *world[M]) hasUnapplied(n *node[M]) bool {
	return w.hasLagging && uint64(n.applied) < n.state.Commit
}

func (w *world[M]) mayArrive(id int) bool {
	l := &w.letters[id]
	return w.network == "duplicating" || !l.isDelivered && (w.network == "unordered" || id >= w.lastArrived[l.from][l.to])
}

func (w *world[M]) isPossible(do string, server int) bool {
	n := w.nodes[server]
	if n.isPaused != (do == "resume") || n.isUp == (do == "restart") {
		return false
	}
	switch do {
	case "deliver", "propose", "crash", "restart", "resume":
		return true
	case "timeout", "heartbeat":
		return !w.hasTicks
	case "check_quorum":
		return !w.hasTicks && w.can[do]
	case "tick":
		return w.hasTicks && w.clocks.mayTick(server)
	case "pause":
		return w.hasTicks
	case "read":
		return w.can[do] && (w.can["lease_free_reads"] || !w.hasUnboundedDrift)
	case "apply":
		return w.hasUnapplied(n)
	case "sync":
		return n.host.stored < len(n.host.writes)
	case "complete":
		return len(n.host.writes) > 0
	case "fail":
		return (len(n.host.writes) > 0 || w.can["blocking_writes"]) && n.host.stored == 0
	}
	return w.can[do]
}

func (w *world[M]) request(do string, server int) bool { return w.execute(server, request{Do: do}) }

// execute executes an event, if it is possible now.
func (w *world[M]) execute(server int, r request) bool {
	if !w.isPossible(r.Do, server) {
		return false
	}
	n := w.nodes[server]
	w.steps, w.operationEvents, w.lastServer = w.steps+1, w.operationEvents+1, server
	w.milestones, w.hasChanged = 0, false
	w.lastInput = r.Do
	switch r.Do {
	case "deliver":
		w.lastInput = w.letters[r.Message].name
	case "propose":
		r.Value = "w" + strconv.Itoa(w.steps)
	case "read":
		r.Read = "r" + strconv.Itoa(w.steps)
	}
	isMadeOfTicks := w.ownsTimers && (r.Do == "timeout" || r.Do == "heartbeat")
	w.hasUnboundedDrift = w.hasUnboundedDrift || isMadeOfTicks || r.Do == "pause"
	if w.crashCountdown > 0 && !isMadeOfTicks && !slices.Contains([]string{"crash", "restart", "pause", "resume"}, r.Do) {
		if w.crashCountdown--; w.crashCountdown == 0 {
			effects := w.crashAfter
			r.CrashAfter = &effects
		}
	}
	w.record(server, &r)
	switch {
	case isMadeOfTicks:
		w.tickUntilTimer(server, r.Do)
	case r.Do == "pause" || r.Do == "resume":
		n.isPaused = r.Do == "pause"
		w.note(server, &r)
	case w.take(server, &r):
		w.note(server, &r)
	}
	return true
}

// tickUntilTimer advances one server's clock alone, for a heartbeat interval or until its election timer fires.
func (w *world[M]) tickUntilTimer(server int, timer string) {
	n, ticks := w.nodes[server], w.clock.HeartbeatTicks
	if timer == "timeout" && n.state.Role == "leader" {
		ticks = w.clock.MaxElectionTicks
	} else if timer == "timeout" {
		ticks = maxAwaitedTimeouts * w.clock.MaxElectionTicks
	}
	for range ticks {
		before, sent, milestones, hasChanged := n.state, len(w.letters), w.milestones, w.hasChanged
		tick := request{Do: "tick"}
		if !w.take(server, &tick) {
			return
		}
		w.post(server)
		w.look(server, &tick)
		w.milestones, w.hasChanged = w.milestones|milestones, w.hasChanged || hasChanged
		if hasTimedOut(&before, &n.state, w.letters[sent:]) {
			return
		}
	}
}

// hasTimedOut tells whether a tick has fired the election timer. Merely resending a vote request does not count.
func hasTimedOut(before, after *State, sent []letter) bool {
	sends := func(name string) bool {
		return slices.ContainsFunc(sent, func(l letter) bool { return l.name == name })
	}
	switch {
	case before.Role == "leader":
		return after.Role != "leader"
	case before.Role == "candidate" && after.Role == "candidate" && before.Term == after.Term:
		return sends("PreVote")
	}
	isNewRole := after.Role != before.Role && (before.Role != "candidate" || after.Role != "leader")
	return after.Role != "follower" && (isNewRole || after.Term != before.Term) || sends("PreVote") || sends("RequestVote")
}

// take gives a server an input. If the server stops after a failed write, which is allowed, that counts as a crash.
func (w *world[M]) take(server int, r *request) (isAlive bool) {
	n := w.nodes[server]
	if n.hasFailed = (n.hasFailed || r.Do == "fail") && r.Do != "crash"; n.hasFailed {
		defer func() {
			if recover() != nil {
				n.hasFailed = false
				crash := request{Do: "crash"}
				w.record(server, &crash)
				n.take(&crash)
				w.note(server, &crash)
			}
		}()
	}
	n.take(r)
	return true
}

// note keeps the results of an event.
func (w *world[M]) note(server int, r *request) {
	n := w.nodes[server]
	switch r.Do {
	case "crash", "pause":
		w.clocks.stop(server)
		return
	case "resume":
		w.clocks.restart(server)
		return
	case "restart":
		w.clocks.restart(server)
	case "tick":
		w.clocks.tick(server)
	case "compact":
		n.snapshot = uint64(n.applied)
	case "deliver":
		l := &w.letters[r.Message]
		l.isDelivered, w.lastArrived[l.from][l.to] = true, r.Message+1
		if w.network == "fifo" {
			w.waiting = slices.DeleteFunc(w.waiting, func(id int) bool { return !w.mayArrive(id) })
		}
	}
	w.post(server)
	if r.CrashAfter == nil {
		w.look(server, r)
		return
	}
	n.stop()
	w.clocks.stop(server)
}

// post puts the messages of a server's last step on the network.
func (w *world[M]) post(server int) {
	n := w.nodes[server]
	var positions [maxServers]int
	for id := len(w.letters) - 1; id >= 0 && w.letters[id].source == w.steps; id-- { // earlier ticks of this event
		positions[w.letters[id].to]++
	}
	for _, sent := range n.host.sent {
		message, to := n.server.Describe(sent.message), int(sent.to-1)
		if to >= len(w.nodes) {
			panic("a message is addressed to an unknown server")
		}
		kind := slices.Index(messageTypes, message.Type)
		if kind < 0 {
			kind = len(messageTypes)
		}
		w.waiting = append(w.waiting, len(w.letters))
		w.letters = append(w.letters, letter{server, to, w.steps, positions[to], kind, message.Type, message.Term, message.Index, message.OK, false})
		w.sent.all = append(w.sent.all, sent)
		positions[to]++
		if message.Type == "AppendEntries" {
			w.checkLeader(server, message.Term)
		}
	}
}

// look asks a server for its state after an event, and for its log only if that may have changed.
func (w *world[M]) look(server int, r *request) {
	n := w.nodes[server]
	before := n.state
	n.state = n.server.State()
	now := &n.state
	isElected := now.Role == "leader" && (before.Role != "leader" || before.Term != now.Term)
	w.milestones = election*bit(isElected) | appended*bit(now.Last != before.Last) | committed*bit(now.Commit != before.Commit)
	w.hasChanged = w.milestones != 0 || now.Term != before.Term || now.Role != before.Role
	var input *letter
	if r.Do == "deliver" {
		input = &w.letters[r.Message]
	}
	if w.hasChanged || r.Do == "restart" || r.Do == "complete" || r.Do == "fail" || input != nil && input.carriesLog() {
		n.log = n.server.Log()
		n.latest = membershipOf(n.host.MembersAfter(n.log))
		w.checkLog(server, isElected)
	}
	if n.inUse = n.latest; now.Members != nil {
		n.inUse = membershipOf(*now.Members)
	}
	if !w.can["applied"] {
		n.applied = int(now.Commit)
	} else if r.Do == "restart" || uint64(n.applied) != now.Commit {
		applied := n.server.(Applier).Applied()
		w.checkMachine(applied)
		n.applied = len(applied)
	}
	w.checkStep(server, r, &before)
	w.recordFeatures(server, r.Do, input, &before)
}

func (w *world[M]) record(server int, r *request) {
	if !w.withEvents {
		return
	}
	e := event{
		Number: w.steps, Do: r.Do, Server: w.names[server], Member: r.Member, To: r.To, Add: r.Add, Remove: r.Remove,
		CrashAfter: r.CrashAfter, HearsLeader: r.HearsLeader,
	}
	if r.Do == "deliver" {
		l := &w.letters[r.Message]
		e.Sender, e.Source, e.Position, e.MessageType = w.names[l.from], l.source, l.position, l.name
		if l.kind == len(messageTypes) {
			e.MessageType = "Other"
		}
	}
	w.events = append(w.events, e)
}

func bit(is bool) int {
	if is {
		return 1
	}
	return 0
}

const unitsPerTick = 1_000_000

// clocks keeps the running clocks within their drift, as raftproof/judging/adapter/clocks.py explains.
type clocks struct {
	order     []int // the servers whose clocks run, sorted by their last tick
	leads     [maxServers][maxServers]int
	allowance int
}

func (c *clocks) mayTick(server int) bool {
	return !slices.ContainsFunc(c.order, func(other int) bool { return c.leads[server][other] >= c.allowance })
}

func (c *clocks) tick(server int) {
	c.order = slices.DeleteFunc(c.order, func(other int) bool { return other == server })
	for _, other := range c.order {
		c.leads[server][other] += unitsPerTick
		c.leads[other][server] = max(0, c.leads[other][server]-c.allowance)
	}
	c.restart(server)
}

func (c *clocks) stop(server int) {
	c.order = slices.DeleteFunc(c.order, func(other int) bool { return other == server })
	for other := range c.leads {
		c.leads[server][other], c.leads[other][server] = 0, 0
	}
}

func (c *clocks) restart(server int) { c.order = append(c.order, server) }
