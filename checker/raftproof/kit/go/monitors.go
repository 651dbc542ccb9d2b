package kit

// Cheap checks of the safety properties, and the features of a tape. A monitor may be imprecise, because it only raises
// a suspicion, which raftproof then judges.

import (
	"cmp"
	"slices"
	"strings"
)

// A suspicion ends a tape, as the value of a panic.
type suspicion string

func suspectIf(isSuspicious bool, text string) {
	if isSuspicious {
		panic(suspicion(text))
	}
}

// A begunRead needs the entries that any server had applied when it began.
type begunRead struct{ server, needed int }

type monitors struct {
	leaders     map[uint64]int       // by term
	entries     map[[2]uint64]string // the data for an index and a term
	committed   []Entry
	committedIn []uint64 // for each committed entry, the term of the first server that has shown it
	reads       map[string]begunRead
	mustRead    int // the last entry that was applied or acknowledged, which every later read must include
	newestTerm  uint64
	agreed      membership // the last committed configuration
	everMember  set

	changes        int    // the number of events that have changed a server
	answered       set    // the servers that have answered a read
	transferTerm   uint64 // the last term in which a transfer was requested
	inLivenessTest bool
	heard          [maxServers]set // during a liveness test: the leaders that a server has heard, or the followers of a leader
	arrivedTypes   int             // during a liveness test: a bit for each type of message

	seen      map[uint32]bool
	firstHits [][3]uint32
}

func (m *monitors) begin(first membership) {
	m.leaders, m.entries, m.reads = map[uint64]int{}, map[[2]uint64]string{}, map[string]begunRead{}
	m.agreed, m.everMember, m.seen = first, first.voters, make(map[uint32]bool, 256)
}

func differ(a, b *Entry) bool { return a.Term != b.Term || a.Data != b.Data }

func isChange(entry Entry) bool { return entry.Members != nil || entry.LeavesJoint }

// checkLeader is called for a leader, and for a server that sends a message that only a leader may send.
func (m *monitors) checkLeader(server int, term uint64) {
	rival, hasRival := m.leaders[term]
	suspectIf(hasRival && rival != server, "two leaders in a term")
	m.leaders[term] = server
}

func (w *world[M]) checkLog(server int, isElected bool) {
	n := w.nodes[server]
	isDurable := len(n.host.writes) == 0 // otherwise a crash may undo what no other server has seen
	if isDurable && n.state.Role == "leader" {
		w.checkLeader(server, n.state.Term)
	}
	if isElected {
		for i := range w.committed {
			isMissing := i >= len(n.log) || differ(&w.committed[i], &n.log[i])
			suspectIf(isMissing && w.committedIn[i] < n.state.Term, "a leader lacks a committed entry")
		}
	}
	if last := len(n.log); isDurable && last > 0 {
		position := [2]uint64{uint64(last), n.log[last-1].Term}
		data, isKnown := w.entries[position]
		suspectIf(isKnown && data != n.log[last-1].Data, "two entries have the same index and term")
		w.entries[position] = n.log[last-1].Data
	}
	suspectIf(n.state.Commit > uint64(len(n.log)), "a commit index is beyond its log")
	for i, entry := range n.log[:n.state.Commit] {
		if i < len(w.committed) {
			suspectIf(differ(&w.committed[i], &entry), "committed entries differ")
			continue
		}
		w.committed, w.committedIn = append(w.committed, entry), append(w.committedIn, n.state.Term)
		if isChange(entry) {
			w.agreed = membershipOf(n.host.MembersAfter(w.committed))
			w.everMember |= w.agreed.members()
		}
	}
}

func (w *world[M]) checkMachine(applied []Entry) {
	for i := range applied {
		suspectIf(i >= len(w.committed) || differ(&w.committed[i], &applied[i]), "an applied entry is not the committed one")
	}
	w.mustRead = max(w.mustRead, len(applied))
}

func (w *world[M]) checkStep(server int, r *request, before *State) {
	n := w.nodes[server]
	now := &n.state
	if r.Do != "restart" { // a crash may lose a pending write, or one within its step
		suspectIf(now.Term < before.Term, "a term goes back")
		suspectIf(now.Term == before.Term && before.Vote != 0 && now.Vote != before.Vote, "a vote changes")
		suspectIf(now.Commit < before.Commit, "a commit index goes back")
	}
	switch r.Do {
	case "read":
		w.reads[r.Read] = begunRead{server, w.mustRead}
	case "transfer":
		w.transferTerm = max(w.transferTerm, before.Term)
	}
	for _, answer := range n.host.answers {
		w.answered |= 1 << server
		read, isKnown := w.reads[answer.Read]
		suspectIf(!isKnown || read.server != server, "a read is answered at another server")
		suspectIf(answer.Applied < uint64(read.needed), "a read is stale")
		w.reads[answer.Read] = begunRead{server, 0} // the client ignores further answers
	}
	for _, value := range n.host.acknowledged {
		isWrite := func(entry Entry) bool { return strings.Contains(entry.Data, value) }
		isStored := slices.ContainsFunc(n.log, isWrite) || slices.ContainsFunc(w.committed, isWrite)
		suspectIf(!isStored, "an acknowledged write is missing")
		w.mustRead = max(w.mustRead, slices.IndexFunc(n.log, isWrite)+1)
	}
	w.changes += bit(w.hasChanged)
	w.newestTerm = max(w.newestTerm, now.Term)
	if r.Do == "deliver" && w.inLivenessTest {
		w.noteContact(&w.letters[r.Message], before)
	}
}

// recordFeatures computes the first four families of raftproof/judging/adapter/tapes/features.py.
func (w *world[M]) recordFeatures(server int, do string, message *letter, before *State) {
	n := w.nodes[server]
	if w.inLivenessTest {
		return
	}
	input := mix(int(do[0]), len(do), int(before.roleLetter()))
	if message != nil {
		input = mix(int(input), message.kind, len(message.name), bit(message.isOK), cmp.Compare(message.term, before.Term))
	}
	if message != nil && message.carriesLog() {
		index := message.index
		position := mix(bit(index < n.snapshot), cmp.Compare(index, before.Commit), cmp.Compare(index, before.Last))
		w.sight(0, mix(int(input), int(position), cmp.Compare(n.state.Last, before.Last), bit(len(n.host.writes) > 0)))
	}
	local, ignorance := n.local, n.ignorance
	n.local, n.ignorance = w.abstract(server)
	if w.steps == 0 {
		return
	}
	role := int(n.state.roleLetter())
	// Most steps without an effect, and most outdated messages, do the same in every state.
	hasEffect := w.hasChanged || n.local != local || len(n.host.sent) > 0 || len(n.host.answers) > 0
	if hasEffect && (message == nil || message.term == 0 || message.term >= before.Term || w.hasChanged) {
		w.sight(0, mix(int(input), int(local), role))
		w.sight(1, mix(int(input), int(ignorance), role, int(n.ignorance)))
	}
	if !w.hasChanged && n.local == local && do != "compact" {
		return
	}
	if n.local != local {
		w.sight(3, w.beliefs())
	}
	// Only the other rules of Raft keep such a server from making decisions of its own.
	if n.inUse.canBypass(w.agreed) {
		statuses := n.inUse.statusOf(server)<<3 | w.agreed.statusOf(server)
		removed, demoted := n.inUse.voters&^w.agreed.members(), n.inUse.voters&w.agreed.learners
		w.sight(3, mix(role, int(n.ignorance), statuses, bit(removed != 0), bit(demoted != 0)))
	}
	for other, theirs := range w.nodes {
		if other != server && theirs.isUp {
			w.sight(2, w.relation(server, other))
		}
	}
}

func (w *world[M]) abstract(server int) (local, ignorance uint32) {
	n := w.nodes[server]
	var changes [2]int // those that are not applied yet: the uncommitted ones, and the committed ones
	for index := n.applied; index < len(n.log); index++ {
		changes[bit(uint64(index) < n.state.Commit)] += bit(isChange(n.log[index]))
	}
	isBusy := 2*bit(w.hasUnapplied(n)) + bit(len(n.host.writes) > 0)
	statuses := n.inUse.statusOf(server)<<3 | n.latest.statusOf(server)
	local = mix(statuses, bit(n.inUse.outgoing != 0), min(changes[0], 1), min(changes[1], 2), isBusy)
	commit, known := int(n.state.Commit), len(w.committed)
	hasOwnCommit := commit > 0 && commit <= len(n.log) && n.log[commit-1].Term == n.state.Term
	isDeposed := n.state.Term < w.newestTerm
	return local, mix(bit(isDeposed), bit(commit < known), bit(len(n.log) < known), bit(hasOwnCommit), bit(n.inUse == w.agreed))
}

// beliefs describes the committed configuration, and the ways in which the servers' configurations differ from it.
func (w *world[M]) beliefs() uint32 {
	kinds := 0
	for server, n := range w.nodes {
		unknown, obsolete := w.agreed.voters&^n.inUse.voters, n.inUse.voters&^w.agreed.voters
		if n.inUse.voters.has(server) {
			kinds |= 1 << (4*bit(w.agreed.voters.has(server)) + 2*bit(unknown != 0) + bit(obsolete != 0))
		}
	}
	return mix(kinds, bit(w.agreed.learners != 0), bit(w.agreed.outgoing != 0), bit(w.hasPreVote))
}

func (w *world[M]) relation(server, other int) uint32 {
	we, they := w.nodes[server], w.nodes[other]
	snapshots := 0
	if we.state.Role == "leader" {
		snapshots = 2*bit(they.state.Last < we.snapshot) + bit(we.state.Match[ID(other+1)] < they.snapshot)
	}
	return mix(
		int(we.state.roleLetter()), int(they.state.roleLetter()), snapshots, bit(w.hasPreVote),
		cmp.Compare(we.state.Term, they.state.Term), cmp.Compare(we.lastTerm(), they.lastTerm()),
		cmp.Compare(we.state.Last, they.state.Last),
		we.inUse.statusOf(other), they.inUse.statusOf(other), we.latest.statusOf(server),
	)
}

// sight records a feature, whose remainder by 5 must be its family.
func (w *world[M]) sight(family, hash uint32) {
	if feature := hash>>3*5 + family; !w.seen[feature] {
		w.seen[feature] = true
		w.firstHits = append(w.firstHits, [3]uint32{feature, uint32(w.position), uint32(w.operationEvents)})
	}
}

func mix(values ...int) (hash uint32) {
	for _, value := range values {
		hash = (hash ^ uint32(value) + 2) * 0x9e3779b1
		hash ^= hash >> 15
	}
	return hash
}

func (s *State) roleLetter() byte { return cmp.Or(s.Role, "?")[0] }

func (m membership) statusOf(server int) int {
	return bit(m.voters.has(server)) | bit(m.outgoing.has(server))<<1 | bit(m.learners.has(server))<<2
}

func (n *node[M]) lastTerm() uint64 {
	if len(n.log) == 0 {
		return 0
	}
	return n.log[len(n.log)-1].Term
}

// configurationsInUse returns the configurations that a server may use now or later.
func (n *node[M]) configurationsInUse() []membership {
	commit := min(int(n.state.Commit), len(n.log))
	used := []membership{membershipOf(n.host.MembersAfter(n.log[:commit]))}
	for end := commit + 1; end <= len(n.log); end++ {
		if isChange(n.log[end-1]) {
			used = append(used, membershipOf(n.host.MembersAfter(n.log[:end])))
		}
	}
	if n.inUse.voters != 0 && !slices.Contains(used, n.inUse) {
		used = append(used, n.inUse)
	}
	return used
}
