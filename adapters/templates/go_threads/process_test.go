package raft

// This file is the same for every library: it gives a server a clock of its own, and turns calls into messages.

import (
	"cmp"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"raftproof/kit"
)

const (
	tick = time.Millisecond
	// A call fails after this many timeouts and heartbeats of its server, so replies can be some elections late.
	// A duration would depend on the random timeouts of the library, and a schedule could not be repeated.
	callLifetime = 20
	// longestWait must be longer than any timeout of the library.
	longestWait = time.Minute
)

// A message is a call, or the reply to one. A reply still has the arguments, because its description needs them.
type message struct {
	from, to    kit.ID
	call        *call
	args, reply any
}

// A call gets only its first reply, and none after a crash of its caller.
type call struct {
	replies chan any // is closed if the call fails
	age     int
}

// A process is one life of a server, in a bubble of testing/synctest. Its clock moves only in waitUntil.
type process struct {
	host *kit.Host[message]
	work chan func()
	done chan struct{}

	mu      sync.Mutex
	outbox  []message
	calls   []*call // those that wait
	crashed chan struct{}
}

func newProcess(t *testing.T, host *kit.Host[message]) *process {
	// These channels are from outside the bubble. While it waits for one of them, its time stands still.
	p := &process{host: host, work: make(chan func()), done: make(chan struct{})}
	go func() {
		defer close(p.done)
		// synctest panics if goroutines are left at the end. A crash has no duty to end them.
		defer func() { _ = recover() }()
		synctest.Test(t, func(*testing.T) {
			p.crashed = make(chan struct{})
			for input := range p.work {
				input()
				synctest.Wait()
				p.done <- struct{}{}
			}
		})
	}()
	return p
}

// do runs an input in the bubble, waits until all goroutines are blocked, and sends their messages.
func (p *process) do(input func()) {
	p.work <- input
	<-p.done
	// The order in which goroutines run is not part of the behaviour.
	slices.SortStableFunc(p.outbox, func(a, b message) int { return cmp.Compare(a.to, b.to) })
	for _, m := range p.outbox {
		p.host.Send(m.to, m)
	}
	p.outbox = nil
}

// crash calls kill, fails all calls, and lets the goroutines end. Nothing that they send leaves.
func (p *process) crash(kill func()) {
	p.work <- func() {
		kill()
		close(p.crashed)
		time.Sleep(time.Second)
	}
	<-p.done
	close(p.work)
	<-p.done
}

// waitUntil moves the clock until something has happened. It must run in the bubble.
func (p *process) waitUntil(hasHappened func() bool) {
	p.mu.Lock()
	p.calls = slices.DeleteFunc(p.calls, func(c *call) bool {
		if c.age++; c.age > callLifetime {
			close(c.replies)
		}
		return c.age > callLifetime
	})
	p.mu.Unlock()
	synctest.Wait()
	for end := time.Now().Add(longestWait); !hasHappened() && time.Now().Before(end); synctest.Wait() {
		time.Sleep(tick)
	}
}

func (p *process) hasSent() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.outbox) > 0
}

func (p *process) send(m message) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.outbox = append(p.outbox, m)
}

// callPeer sends arguments, and blocks until raftproof delivers the reply. Nothing may change the arguments later.
func callPeer[Reply any](p *process, to int, args any) (reply Reply, ok bool) {
	c := &call{replies: make(chan any, 1)}
	p.mu.Lock()
	p.calls = append(p.calls, c)
	p.mu.Unlock()
	p.send(message{from: p.host.ID, to: kit.ID(to), call: c, args: args})
	select {
	case said := <-c.replies:
		reply, ok = said.(Reply)
	case <-p.crashed:
	}
	return reply, ok
}

// deliver gives a call to handle, in a goroutine of its own, or a reply to its caller.
func (p *process) deliver(m message, handle func(args any) any) {
	p.do(func() {
		if m.reply == nil {
			go func() { p.send(message{m.to, m.from, m.call, m.args, handle(m.args)}) }()
		} else if at := slices.Index(p.calls, m.call); at >= 0 {
			p.calls = slices.Delete(p.calls, at, at+1)
			m.call.replies <- m.reply
		}
	})
}
