package simulation

import (
	"math"
	"regexp"
	"runtime"
	"strings"
	"time"

	"raftproof/deterministic"
)

// ../../schedules.py explains these types.
type (
	fault struct {
		Kind     string       `json:"kind"`
		Server   int          `json:"server"`
		Peer     int          `json:"peer"`
		At       string       `json:"at"`
		Number   int          `json:"number"`
		Duration microseconds `json:"duration"`
	}
	rates struct {
		Lose, Pause, Crash, Snapshot float64
		Fail, Hang                   float64
		DelayRequest                 float64 `json:"delay_request"`
		DelayReply                   float64 `json:"delay_reply"`
		Hold                         float64
		Functions                    float64
	}
	leg string
)

const (
	requestLeg leg = "request"
	replyLeg   leg = "reply"
)

// Some libraries have a watchdog that reports a deadlock when a lock is held for too long.
const longestPauseInLock = 300 * time.Millisecond

// A throw identifies a place where a fault may strike. Its random numbers depend only on the step and on how often
// the step has passed this place, so they stay the same when an unrelated fault is removed.
type throw struct {
	at           string
	server, peer int
}

type dice struct {
	throw
	number int
	state  uint64
}

func mix(a, b uint64) uint64 {
	z := a*0x9e3779b97f4a7c15 + b + 1
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}

func mixText(state uint64, text string) uint64 {
	for i := range len(text) {
		state = (state ^ uint64(text[i])) * 1099511628211
	}
	return mix(state, 0)
}

func (c *cluster) dice(at string, server, peer int) *dice {
	t := throw{at, server, peer}
	c.throws[t]++
	number := c.throws[t]
	return &dice{t, number, mix(mixText(mix(c.plan.Seed, c.step.ID), at), uint64(number<<16|server<<8|peer))}
}

func (d *dice) float() float64 {
	d.state = mix(d.state, 0)
	return float64(d.state>>11) / (1 << 53)
}

// between is uniform on a logarithmic scale.
func (d *dice) between(low, high time.Duration) time.Duration {
	return time.Duration(float64(low) * math.Pow(float64(max(low, high))/float64(low), d.float()))
}

func (d *dice) fault(kind string, duration time.Duration) *fault {
	return &fault{kind, d.server, d.peer, d.at, d.number, microseconds(duration.Microseconds())}
}

// listed returns the fault that the step names for an occasion, or nil.
func (c *cluster) listed(d *dice) *fault {
	for i, f := range c.step.Faults {
		if (throw{f.At, f.Server, f.Peer}) == d.throw && f.Number == d.number {
			return &c.step.Faults[i]
		}
	}
	return nil
}

// delay returns a fault that lasts for some time, or until the next release.
func (c *cluster) delay(d *dice, kind string, low, high time.Duration) *fault {
	if d.float() < c.step.Rates.Hold {
		return d.fault(kind, 0)
	}
	return d.fault(kind, d.between(low, high))
}

func (c *cluster) wait(f *fault) {
	if f.Duration == 0 {
		<-c.released
	}
	time.Sleep(max(f.Duration.duration(), time.Microsecond))
}

func (c *cluster) messageFault(from, to int, leg leg) *fault {
	d, r := c.dice(string(leg), to, from), c.step.Rates
	switch {
	case d.float() < r.Lose:
		return d.fault("lose", 0)
	case leg == requestLeg && d.float() < r.DelayRequest, leg == replyLeg && d.float() < r.DelayReply:
		return c.delay(d, "delay", 5*time.Millisecond, 2*time.Second)
	}
	return c.listed(d)
}

func (c *cluster) wantsSnapshot(h *Host) bool {
	d := c.dice("apply", h.ID, 0)
	f := c.listed(d)
	if d.float() < c.step.Rates.Snapshot {
		f = d.fault("snapshot", 0)
	}
	if f != nil {
		c.record(event{Kind: "fault", Server: h.ID, Fault: f})
	}
	return f != nil
}

// atPoint is where the operating system, or the power supply, may interfere with a goroutine.
func (c *cluster) atPoint(context *deterministic.Context) {
	t := context.Value.(task)
	h, holdsLock := t.host, deterministic.HeldLocks() > 0
	if c.work() > maxWork {
		c.end("the run exceeds its limit of work, perhaps in a flood of calls or a busy loop")
	}
	if c.plan.IsDetailed && t.call != 0 {
		if at := c.here(); at.isPoint {
			c.lastPlaces[t.call] = at.place
		}
	}
	if !holdsLock {
		h.observe(t.call)
	}
	if r := c.step.Rates; (r.Pause > 0 || r.Crash > 0 || len(c.step.Faults) > 0) && !h.hasCrashed() {
		c.interfere(h, holdsLock)
	}
	// It first releases its locks: all servers share the global ones.
	if !holdsLock {
		h.stopIfCrashed()
	}
}

func (c *cluster) interfere(h *Host, holdsLock bool) {
	at := c.here()
	if !at.isPoint {
		return
	}
	d, r := c.dice(at.function, h.ID, 0), c.step.Rates
	f := c.listed(d)
	// A run disturbs only some functions, and above all their first points in a step. So a function that rarely runs
	// gets its share.
	weight := max(1/float64(d.number), 0.05)
	if chosen := (dice{state: mixText(c.plan.Seed, at.function)}); chosen.float() < r.Functions {
		if d.float() < weight*r.Crash {
			f = d.fault("crash", d.between(time.Millisecond, 500*time.Millisecond))
		} else if d.float() < weight*r.Pause {
			f = c.delay(d, "pause", 100*time.Microsecond, time.Second)
			if holdsLock && (f.Duration == 0 || f.Duration.duration() > longestPauseInLock) {
				f = d.fault("pause", d.between(time.Millisecond, longestPauseInLock))
			}
		}
	}
	if f == nil {
		return
	}
	c.record(event{Kind: "fault", Server: h.ID, Fault: f, Place: at.place, HoldsLock: holdsLock})
	if f.Kind == "crash" {
		c.crash(h, f.Duration.duration(), at.place)
	} else {
		c.pause(h, f, at, holdsLock)
	}
}

// atWrite may let a write hang, and returns whether it fails.
func (c *cluster) atWrite(h *Host, holdsLock bool) bool {
	d, r := c.dice("write", h.ID, 0), c.step.Rates
	f := c.listed(d)
	// Writes fail only in some functions of a run. Otherwise the fatal failures would hide those that a server survives.
	at := c.here()
	if chosen := (dice{state: mixText(c.plan.Seed+1, at.function)}); chosen.float() < 0.5 && d.float() < r.Fail {
		f = d.fault("fail", 0)
	} else if d.float() < r.Hang {
		f = c.delay(d, "hang", 10*time.Millisecond, 3*time.Second)
	}
	if f == nil {
		return false
	}
	c.record(event{Kind: "fault", Server: h.ID, Fault: f, Place: at.place, HoldsLock: holdsLock})
	if f.Kind == "hang" {
		c.pause(h, f, at, holdsLock)
	}
	return f.Kind == "fail"
}

func (c *cluster) pause(h *Host, f *fault, at site, holdsLock bool) {
	if holdsLock {
		h.pausedInLock++
		defer func() { h.pausedInLock-- }()
	}
	if c.wait(f); !h.hasCrashed() {
		c.record(event{Kind: "resume", Server: h.ID, Place: at.place})
		h.askSoon()
	}
}

func (c *cluster) atFailure(context *deterministic.Context) {
	h := context.Value.(task).host
	if h.hasFailedWrite { // to stop is a correct way to handle that
		c.crash(h, 100*time.Millisecond, c.siteOf(callers(64)).place)
	}
	h.stopIfCrashed()
	c.record(event{Kind: "failure", Server: h.ID, Place: c.siteOf(callers(64)).place, Work: c.work(), Digest: c.digest})
}

// A site is the innermost line of the library in a stack.
type site struct {
	function string // without its package
	place    string // such as "raft.go:120 (AppendEntries)"
	isPoint  bool   // false within a package such as log or gob: a new line of debug output must not change the run
}

type stack [16]uintptr

func callers(most int) []uintptr {
	pcs := make([]uintptr, most)
	return pcs[:runtime.Callers(2, pcs)]
}

func (c *cluster) here() site {
	var pcs stack
	deterministic.ReturnAddresses(pcs[:])
	found, isKnown := c.sites[pcs]
	if !isKnown {
		found = c.siteOf(callers(len(pcs)))
		c.sites[pcs] = found
	}
	return found
}

// Their locks and channels count as those of their caller.
var transparent = []string{"runtime.", "time.", "sync.(*Mutex)", "sync.(*RWMutex)", "sync.(*Cond)", "sync.before", "sync.after", "main."}

var lockWrapper = regexp.MustCompile(`(?i)^(r|w|mu|acquire|release)?_?(un)?lock(mu|mutex)?$`)

func (c *cluster) siteOf(pcs []uintptr) site {
	isPoint := true
	for frames, hasMore := runtime.CallersFrames(pcs), len(pcs) > 0; hasMore; {
		var frame runtime.Frame
		frame, hasMore = frames.Next()
		if c.library.IsTested(frame.Function, frame.File) {
			function := shortName(frame.Function)
			// The line within a wrapper of Lock or Unlock would be the same for every critical section.
			if caller, _ := frames.Next(); lockWrapper.MatchString(function) && c.library.IsTested(caller.Function, caller.File) {
				frame = caller
			}
			return site{function, placeText(frame.File, frame.Line, shortName(frame.Function)), isPoint}
		}
		isPoint = isPoint && isTransparent(frame.Function)
	}
	return site{}
}

func isTransparent(function string) bool {
	for _, prefix := range transparent {
		if strings.HasPrefix(function, prefix) {
			return true
		}
	}
	return strings.HasPrefix(function, "raftproof/") || strings.Contains(function, ".(*Persister).") || strings.Contains(function, ".(*ClientEnd).")
}

// shortName turns "example.com/raft.(*Raft).campaign.func1" into "campaign.func1".
func shortName(function string) string {
	_, name, _ := strings.Cut(function[strings.LastIndex(function, "/")+1:], ".")
	if _, method, isMethod := strings.Cut(name, ")."); isMethod {
		return method
	}
	return name
}
