package simulation

import (
	"slices"
	"time"

	"raftproof/deterministic"
)

// ../../schedules.py explains these types.
type (
	schedule struct {
		Servers    int
		Seed       uint64
		Steps      []step
		IsDetailed bool `json:"is_detailed"`
	}
	step struct {
		ID       uint64
		Do       string
		Servers  []int
		Count    int
		Duration microseconds
		Timeout  microseconds
		Rates    rates
		Faults   []fault
	}
	microseconds int64
)

func (us microseconds) duration() time.Duration { return time.Duration(us) * time.Microsecond }

const (
	theLeader = -1 // in step.Servers

	// Commands are far from all terms and indexes, so that they can be recognized in a server's memory and on its disk.
	firstCommand = 1_000_000_001

	maxElectionTime = 4 * time.Second
	maxElections    = 5
	firstRetry      = 500 * time.Millisecond // of the client in a liveness test
	longestRetry    = 2 * time.Second
	maxWork         = 3_000_000
	workPerCall     = 20 // a call costs about as much as so many points
)

// IsCommand says whether Server.Propose may have got this number.
func IsCommand(number int) bool { return firstCommand <= number && number < firstCommand+1_000_000 }

type cluster struct {
	library Library
	plan    schedule
	began   time.Time
	hosts   []*Host

	step      step
	throws    map[throw]int
	sides     []int // servers reach each other if they have the same number
	favourite int   // during "elect", only its calls arrive
	released  chan struct{}

	leader, leaderTerm int // the newest one
	committed          int
	nextCommand        int
	progress           chan struct{}

	calls        int
	digest       uint64
	isUnreadable bool
	sites        map[stack]site
	lastPlaces   map[int]string // by call: the last point that its handler has passed
	senders      map[uint64]int // numbers for goroutines, because the runtime's ids differ between runs
}

func newCluster(library Library, plan schedule) *cluster {
	return &cluster{
		library: library, plan: plan, began: time.Now(), hosts: make([]*Host, plan.Servers), sides: make([]int, plan.Servers),
		favourite: Nobody, released: make(chan struct{}), nextCommand: firstCommand, progress: make(chan struct{}, 1),
		throws: map[throw]int{}, sites: map[stack]site{}, lastPlaces: map[int]string{}, senders: map[uint64]int{},
	}
}

func (c *cluster) run() {
	deterministic.OnPoint(c.atPoint)
	deterministic.OnFailure(c.atFailure)
	c.record(event{Kind: "library", Library: c.library.Name, Features: c.features()})
	for id := range c.hosts {
		c.hosts[id] = &Host{Disk: c.library.NewDisk()}
	}
	for id := range c.hosts {
		c.start(id)
	}
	for _, c.step = range c.plan.Steps {
		// Each step has its own random numbers, so that leaving out one changes little in the others.
		deterministic.Reseed(mix(c.plan.Seed, c.step.ID))
		clear(c.throws)
		c.record(event{Kind: "step", Step: c.step.ID})
		c.take(c.step)
		time.Sleep(2 * time.Microsecond)
	}
	c.end("")
}

func (c *cluster) features() (features []string) {
	l := c.library
	for i, has := range []bool{l.HasSnapshots, l.HasTransfers, l.HasDiskFaults, l.TellsIndexes, l.SkipsIndexes} {
		if has {
			features = append(features, []string{"snapshots", "transfers", "disk-faults", "indexes", "skips"}[i])
		}
	}
	return features
}

func (c *cluster) work() int { return int(deterministic.Points()) + workPerCall*c.calls }

func (c *cluster) end(limit string) {
	c.record(event{Kind: "end", Limit: limit, Work: c.work(), Digest: c.digest})
	deterministic.Exit()
}

func (c *cluster) take(s step) {
	servers := slices.Clone(s.Servers)
	if at := slices.Index(servers, theLeader); at >= 0 {
		servers[at] = c.leader
	}
	switch s.Do {
	case "partition":
		c.partition(servers, false)
	case "elect":
		c.elect(c.hosts[servers[0]].ID)
	case "write":
		for i := range s.Count {
			if i > 0 {
				time.Sleep(s.Duration.duration())
			}
			c.write()
		}
	case "sleep":
		time.Sleep(s.Duration.duration())
	case "watch":
		c.record(event{Kind: "watch"})
		time.Sleep(s.Duration.duration())
	case "await_leader":
		term := c.leaderTerm
		c.await(s.Duration.duration(), func() bool { return c.leaderTerm > term })
	case "await_commit":
		committed := c.committed
		c.await(s.Duration.duration(), func() bool { return c.committed > committed })
	case "crash":
		for _, id := range servers {
			c.crash(c.hosts[id], s.Duration.duration(), "")
		}
	case "release":
		c.release()
	case "transfer":
		c.transfer(servers[0])
	case "recover":
		c.recover(servers, s.Count > 0, s.Duration.duration())
	}
}

func (c *cluster) noteProgress() {
	select {
	case c.progress <- struct{}{}:
	default:
	}
}

func (c *cluster) noteLeadership(h *Host) {
	if h.isLeader && h.term > c.leaderTerm {
		c.leader, c.leaderTerm = h.ID, h.term
	}
	c.noteProgress()
}

func (c *cluster) await(longest time.Duration, isReached func() bool) bool {
	deadline := time.NewTimer(longest)
	defer deadline.Stop()
	for !isReached() {
		select {
		case <-c.progress:
		case <-deadline.C:
			return isReached()
		}
	}
	return true
}

func (c *cluster) start(id int) {
	h := &Host{
		ID: id, Servers: len(c.hosts), Disk: c.hosts[id].Disk, cluster: c,
		crashed: make(chan struct{}), toAsk: make(chan struct{}, 1), observed: State{Term: -1},
	}
	c.hosts[id] = h
	c.record(event{Kind: "start", Server: id})
	go h.start()
}

func (c *cluster) crash(h *Host, downtime time.Duration, place string) {
	if h.hasCrashed() {
		return
	}
	c.record(event{Kind: "crash", Server: h.ID, Place: place})
	close(h.crashed)
	// The goroutines of the old host may still finish a critical section, so the next one gets another disk.
	c.hosts[h.ID] = &Host{ID: h.ID, Disk: h.Disk.Copy(), crashed: h.crashed}
	time.AfterFunc(downtime, func() { c.start(h.ID) })
}

// partition cuts some servers off from the others; with areAlone, also from each other.
func (c *cluster) partition(servers []int, areAlone bool) {
	clear(c.sides)
	for _, id := range servers {
		if c.sides[id] = 1; areAlone {
			c.sides[id] += id
		}
	}
	if !areAlone {
		c.record(event{Kind: "partition", CutOff: servers})
	}
}

// elect lets only the calls of one server arrive, until it leads. With an outdated log, it will not.
func (c *cluster) elect(id int) {
	highest := 0
	for _, h := range c.hosts {
		highest = max(highest, h.term)
	}
	leads := func() bool { h := c.hosts[id]; return h.isLeader && h.term >= highest }
	if !leads() {
		c.partition(nil, false)
		c.favourite = id
		c.record(event{Kind: "elect", Server: id})
		c.await(maxElectionTime, func() bool { return leads() || c.hosts[id].term > highest+maxElections })
		c.favourite = Nobody
		c.record(event{Kind: "partition"})
	}
}

// write gives a new command to each server that thinks it leads.
func (c *cluster) write() {
	for _, h := range c.hosts {
		if h.isLeader {
			c.record(event{Kind: "propose", Server: h.ID, Command: c.nextCommand})
			go h.propose(c.nextCommand)
			c.nextCommand++
		}
	}
}

func (c *cluster) transfer(to int) {
	if h := c.hosts[c.leader]; h.isLeader && h.ID != to && c.library.HasTransfers {
		c.record(event{Kind: "transfer", Server: h.ID, Peer: to})
		go func() {
			h.enter(0)
			h.server.(Transferer).Transfer(to)
		}()
	}
}

func (c *cluster) release() {
	close(c.released)
	c.released = make(chan struct{})
}

// recover ends all faults, except that some servers stay down. It waits until the others have applied a new command,
// or only until they have a leader. If they do not in time, the run ends.
func (c *cluster) recover(down []int, needsCommit bool, longest time.Duration) {
	c.partition(down, true)
	c.release()
	first := c.nextCommand
	c.record(event{Kind: "recover", CutOff: down, Command: first, NeedsCommit: needsCommit})
	hasRecovered := func() bool {
		hasLeader, haveApplied := false, true
		for _, h := range c.hosts {
			if !slices.Contains(down, h.ID) {
				hasLeader = hasLeader || h.isLeader
				haveApplied = haveApplied && h.lastCommand >= first
			}
		}
		return haveApplied || hasLeader && !needsCommit
	}
	isRecovered, retry := false, firstRetry
	for end := time.Now().Add(longest); !isRecovered && time.Now().Before(end); {
		if needsCommit {
			c.write()
		}
		term := c.leaderTerm
		c.await(min(retry, time.Until(end)), func() bool { return hasRecovered() || c.leaderTerm > term })
		isRecovered, retry = hasRecovered(), min(retry*3/2, longestRetry)
	}
	if !isRecovered {
		c.recordWaiters(longest / 3)
	}
	c.record(event{Kind: "recovery_ends"})
	if !isRecovered {
		c.end("")
	}
}
