// Package processes stands in for os/exec and net in the course's tester. Since 2026, it starts each server as a
// process, and reaches it through Unix sockets; virtual time needs them all in one process.
package processes

import (
	"bytes"
	"errors"
	"io"
	"os"
	"sync"

	"raftproof/deterministic"
)

// Main is the main function of every process.
var Main func(arguments []string)

type Cmd struct {
	Stdout, Stderr io.Writer
	Process        *Process
	arguments      []string
}

type Process struct {
	isKilled bool
	sockets  []io.Closer
}

func Command(name string, arguments ...string) *Cmd {
	return &Cmd{Process: &Process{}, arguments: append([]string{name}, arguments...)}
}

func (c *Cmd) Start() error {
	go func() {
		deterministic.Enter(&deterministic.Context{Value: c.Process})
		os.Args = c.arguments // the course reads them before it first waits
		Main(c.arguments[1:])
	}()
	return nil
}

func (c *Cmd) Wait() error { return nil }

func (p *Process) Kill() error {
	p.isKilled = true
	for _, socket := range p.sockets {
		socket.Close()
	}
	return nil
}

// StopIfKilled lets a goroutine release its locks first: all processes share the global ones.
func (p *Process) StopIfKilled() {
	if p.isKilled && deterministic.HeldLocks() == 0 {
		select {}
	}
}

// own lets a socket close when the process of this goroutine is killed.
func own(socket io.Closer) {
	context := deterministic.Enter(nil)
	deterministic.Enter(context)
	if process, isProcess := context.Value.(*Process); isProcess {
		process.sockets = append(process.sockets, socket)
	}
}

// Sockets. Only one goroutine runs at a time, so they need no locks.

type (
	Conn     = io.ReadWriteCloser
	Listener = *listener
)

var (
	ErrClosed  = errors.New("use of closed network connection")
	errRefused = errors.New("connection refused")
	listeners  = map[string]*listener{}
)

type listener struct {
	address  string
	waiting  []Conn
	changed  signal
	isClosed bool
}

type signal struct{ sync.Cond }

func (*signal) Lock()   {}
func (*signal) Unlock() {}

func (s *signal) await(isReached func() bool) {
	for s.L = s; !isReached(); {
		s.Wait()
	}
}

func Listen(_, address string) (Listener, error) {
	l := &listener{address: address}
	listeners[address] = l
	own(l)
	return l, nil
}

func (l *listener) Accept() (Conn, error) {
	if l.changed.await(func() bool { return len(l.waiting) > 0 || l.isClosed }); l.isClosed {
		return nil, ErrClosed
	}
	accepted := l.waiting[0]
	l.waiting = l.waiting[1:]
	own(accepted)
	return accepted, nil
}

func (l *listener) Close() error {
	l.isClosed = true
	l.changed.Broadcast()
	return nil
}

func Dial(_, address string) (Conn, error) {
	l := listeners[address]
	if l == nil || l.isClosed {
		return nil, errRefused
	}
	there, back := &pipe{}, &pipe{}
	l.waiting = append(l.waiting, connection{there, back})
	l.changed.Broadcast()
	dialed := connection{back, there}
	own(dialed)
	return dialed, nil
}

type pipe struct {
	bytes.Buffer
	changed  signal
	isClosed bool
}

type connection struct{ in, out *pipe }

func (c connection) Read(data []byte) (int, error) {
	c.in.changed.await(func() bool { return c.in.Len() > 0 || c.in.isClosed })
	return c.in.Read(data)
}

func (c connection) Write(data []byte) (int, error) {
	if c.out.isClosed {
		return 0, ErrClosed
	}
	c.out.changed.Broadcast()
	return c.out.Write(data)
}

func (c connection) Close() error {
	for _, p := range []*pipe{c.in, c.out} {
		p.isClosed = true
		p.changed.Broadcast()
	}
	return nil
}
