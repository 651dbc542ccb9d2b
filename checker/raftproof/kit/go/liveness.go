package kit

// A short version of raftproof's liveness test (raftproof/judging/adapter/liveness). If it stalls, raftproof runs its own.

import (
	"cmp"
	"fmt"
	"slices"
)

const (
	baseRounds       = 12
	roundsPerServer  = 4
	maxMessages      = 1000
	firstQuietRounds = 3
	maxQuietRounds   = 24
	outdatedBit      = 12 // in arrivedTypes: a message of an older term
)

// A livenessTest delivers all messages between the live servers and fires their timers, until they reach the goals.
type livenessTest[M any] struct {
	*player[M]
	down               set
	turns              []set // the servers whose election timers fire in the next rounds without a leader
	passes             int
	quietRounds        int
	period             int
	writeTerm, writeAt uint64
	readers            set // those that have been asked
}

// goingDown returns as many of the candidates as Raft allows to stay down.
func (w *world[M]) goingDown(selector int, candidates set, bestLogsFirst bool) (down set) {
	var order []int
	for offset := range w.nodes {
		order = append(order, (selector&0x0f+offset)%len(w.nodes))
	}
	if bestLogsFirst {
		w.sortByLogs(order)
	}
	for _, server := range order {
		if candidates.has(server) && w.mustRecover(down|1<<server) {
			down |= 1 << server
		}
	}
	return down
}

// sortByLogs puts the servers with the best logs first.
func (w *world[M]) sortByLogs(servers []int) {
	slices.SortStableFunc(servers, func(a, b int) int {
		return cmp.Or(cmp.Compare(w.nodes[b].lastTerm(), w.nodes[a].lastTerm()), len(w.nodes[b].log)-len(w.nodes[a].log))
	})
}

// recover raises a suspicion unless the servers that are not down recover.
func (p *player[M]) recover(down set, patience int, played *playedTape) {
	start := len(p.events)
	played.LivenessTestStart = &start
	r := livenessTest[M]{player: p, down: down, period: firstQuietRounds}
	r.endFaults()
	if goal := r.pursueGoals(patience); goal != "" {
		names := p.namesOf(down)
		played.Down = &names
		panic(suspicion(fmt.Sprintf("the liveness test stalls before the goal %q, with the messages %#x", goal, p.arrivedTypes)))
	}
}

func (w *world[M]) removed() set { return w.everMember &^ w.agreed.members() }

// mustRecover tells whether the live servers are a quorum of each configuration that a member among them may use.
func (w *world[M]) mustRecover(down set) bool {
	live := w.everyone &^ (down | w.removed())
	members, withoutQuorum := w.agreed.members(), set(0)
	for server, n := range w.nodes {
		if !live.has(server) {
			continue
		}
		for _, used := range n.configurationsInUse() {
			members |= used.members()
			withoutQuorum |= set(bit(!used.isQuorum(live))) << server
		}
	}
	return w.agreed.isQuorum(live) && withoutQuorum&members == 0
}

func (r *livenessTest[M]) endFaults() {
	*r.player = player[M]{world: r.world}
	r.inLivenessTest, r.crashCountdown, r.waiting = true, 0, nil
	r.hasTicks = r.hasTicks || r.ownsTimers
	for server, n := range r.nodes {
		r.request("resume", server)
		if n.hasFailed || r.hasTicks && r.down.has(server) {
			r.request("crash", server)
		}
	}
	r.restart(r.everyone &^ r.down)
}

// pursueGoals returns the goal that is still unmet when the patience ends, or "".
func (r *livenessTest[M]) pursueGoals(patience int) (goal string) {
	rounds := baseRounds + roundsPerServer*len(r.nodes) + len(r.committed)
	if r.hasTicks {
		rounds += 2 * r.clock.MaxElectionTicks / r.clock.HeartbeatTicks
	}
	rounds *= patience
	lastLetter := len(r.letters) + patience*maxMessages
	for round := range rounds {
		if !r.mustRecover(r.down) {
			return ""
		}
		r.absent = r.down | r.removed()
		for server := range r.nodes {
			r.cut[server] = r.everyone * set(bit(r.absent.has(server)))
		}
		if round == rounds-maxQuietRounds/2 {
			r.arrivedTypes = 0
		}
		if goal = r.unmetGoal(); goal == "" || len(r.letters) > lastLetter {
			break
		}
		if r.hasTicks {
			r.passTime()
		} else if !r.fireTimers(2*round >= rounds) {
			break
		}
	}
	return goal
}

func (r *livenessTest[M]) deliverAll() {
	r.waiting = slices.DeleteFunc(r.waiting, func(id int) bool { return r.absent.has(r.letters[id].to) })
	for range 4 {
		if r.hasPreVote {
			r.hearing = r.serversThatHearALeader()
		}
		steps := r.steps
		if r.run(0, maxRunEvents, 0); r.steps-steps < maxRunEvents {
			return
		}
	}
}

func (w *world[M]) noteContact(l *letter, before *State) {
	now := &w.nodes[l.to].state
	w.arrivedTypes |= 1<<l.kind | bit(0 < l.term && l.term < before.Term)<<outdatedBit
	wasLeader := before.Role == "leader"
	if wasLeader != (now.Role == "leader") {
		w.heard[l.to] = 0
	}
	if l.term == now.Term && (l.carriesLog() || l.name == "Heartbeat" || wasLeader && !l.isVoteRequest()) {
		w.heard[l.to] |= 1 << l.from
	}
}

func (r *livenessTest[M]) serversThatHearALeader() (servers set) {
	for server, n := range r.nodes {
		hears := r.heard[server] != 0
		if r.leads(server) {
			hears = n.latest.isQuorum(r.heard[server] | 1<<server)
		}
		servers |= set(bit(hears)) << server
	}
	return servers
}

// passTime lets a heartbeat interval pass or, without a leader, an election timeout.
func (r *livenessTest[M]) passTime() {
	r.deliverAll()
	if r.leads(r.choose(newestLeader)) {
		r.tick(r.clock.HeartbeatTicks, 0)
	} else {
		r.campaign(0, 1)
	}
}

// fireTimers runs one round. It returns false if an established leader steps down, which would hide its failure.
func (r *livenessTest[M]) fireTimers(isLate bool) bool {
	changes := r.changes
	r.deliverAll()
	timeouts := set(0)
	if !r.leads(r.choose(newestLeader)) {
		r.heard, timeouts = [maxServers]set{}, r.nextTurn()
	}
	for server := range r.nodes {
		if r.leads(server) {
			r.request("heartbeat", server)
		} else if timeouts.has(server) && r.isActive(server) {
			r.request("timeout", server)
		}
	}
	r.deliverAll()
	if r.quietRounds++; r.changes != changes {
		r.quietRounds = 0
	}
	if r.quietRounds < r.period {
		return true
	}
	r.quietRounds, r.period = 0, min(2*r.period, maxQuietRounds)
	for server := range r.nodes {
		if r.isActive(server) && !r.fireSlowTimers(server, isLate) {
			return false
		}
	}
	r.heard = [maxServers]set{}
	return true
}

// nextTurn gives each server a turn, the best log first; then all at once; then each two turns in a row, and so on.
func (r *livenessTest[M]) nextTurn() (servers set) {
	if len(r.turns) == 0 {
		r.passes++
		var live []int
		for server := range r.nodes {
			if r.isActive(server) {
				live = append(live, server)
			}
		}
		r.sortByLogs(live)
		for _, server := range live {
			for range r.passes {
				r.turns = append(r.turns, 1<<server)
			}
		}
		r.turns = append(r.turns, r.everyone)
	}
	servers, r.turns = r.turns[0], r.turns[1:]
	return servers
}

func (r *livenessTest[M]) fireSlowTimers(server int, isLate bool) bool {
	n := r.nodes[server]
	hearsLeader, isEstablished := r.serversThatHearALeader().has(server), r.isEstablished(server)
	switch {
	case !r.leads(server):
		if r.request("heartbeat", server); !hearsLeader {
			r.request("timeout", server)
		}
	case !isEstablished && !hearsLeader:
		r.request("check_quorum", server)
		r.request("timeout", server)
	case r.transferTerm >= n.state.Term:
		r.request("timeout", server)
	case isLate:
		if r.request("timeout", server); isEstablished && !r.leads(server) {
			return false
		}
	}
	r.deliverAll()
	return true
}

func (r *livenessTest[M]) isEstablished(leader int) bool {
	n := r.nodes[leader]
	for server, other := range r.nodes {
		if r.isActive(server) && other.state.Term > n.state.Term {
			return false
		}
	}
	return !slices.ContainsFunc(n.configurationsInUse(), func(used membership) bool { return !used.voters.has(leader) })
}

// unmetGoal returns the first goal that is not reached, and sends the requests of clients that it needs.
func (r *livenessTest[M]) unmetGoal() string {
	leader := r.choose(newestLeader)
	n := r.nodes[leader]
	if !r.leads(leader) {
		return "election"
	}
	members := n.latest.members() &^ r.absent
	isBehind := func(index uint64) bool {
		for server, member := range r.nodes {
			if members.has(server) && uint64(member.applied) < index {
				return true
			}
		}
		return false
	}
	// Old entries must not depend on a new write to be replicated or committed.
	if r.writeTerm == 0 && n.lastTerm() == n.state.Term && isBehind(n.state.Last) {
		return "catch-up"
	}
	if r.writeTerm != n.state.Term {
		last := n.state.Last
		if r.request("propose", leader); n.state.Last == last {
			return "write"
		}
		r.writeTerm, r.writeAt = n.state.Term, last+1
		r.deliverAll()
	}
	if isBehind(r.writeAt) {
		return "commit"
	}
	if n.latest.outgoing != 0 && r.can["change_voters"] {
		return "joint consensus"
	}
	return r.unansweredRead(leader, members)
}

// unansweredRead reads at the leader and at one more member, which may refuse unless it asks the leader.
func (r *livenessTest[M]) unansweredRead(leader int, members set) string {
	follower := leader
	for server := range r.nodes {
		if members.has(server) && server != leader {
			follower = server
		}
	}
	for _, reader := range []int{leader, follower} {
		if r.readers == 0 {
			r.answered = 0
		}
		if !members.has(reader) || r.readers&r.answered&(1<<reader) != 0 || !r.request("read", reader) {
			continue
		}
		r.readers |= 1 << reader
		isAccepted := reader == leader || len(r.nodes[reader].host.sent) > 0
		if r.deliverAll(); isAccepted && !r.answered.has(reader) {
			return "read"
		}
	}
	return ""
}
