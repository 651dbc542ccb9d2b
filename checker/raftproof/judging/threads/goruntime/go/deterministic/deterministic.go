// Package deterministic runs goroutines so that a seed repeats the run. It exists only in programs that
// raftproof.judging.threads.goruntime builds.
//
// The seed decides the order of goroutines, selects, timers and maps, and the numbers of math/rand and crypto/rand.
// Time is virtual: it moves when all goroutines wait, also for a mutex. Files, sockets and cgo are not simulated.
//
// A goroutine runs until it waits. To explore races, a program delays goroutines at points: before Lock, a send and Gosched,
// and after Unlock, a receive, a select and Sleep.
package deterministic

import (
	"internal/synctest"
	"runtime"
	"strings"
	"syscall"
	"time"
)

// The limits of a run. They end programs that would never end, so they are far above those of any useful run.
const (
	maxMemoryBytes = 4 << 30
	maxOutputBytes = 256 << 20
)

// MaxCPUSeconds is another such limit. It may be changed before Run.
var MaxCPUSeconds uint64 = 30

// A Context belongs to a goroutine, and to those that it starts; unless it holds a global mutex then.
//
//	Stream     selects its sequence of random numbers, so that one part of a program does not shift those of another
//	IsPassive  says that it has no points, and exact sleeps; so has a goroutine without a context
//	Value      is for the program
type Context = runtime.DeterministicContext

// Run calls main without a context, in virtual time. Then it ends the process, with all other goroutines.
func Run(seed uint64, main func()) {
	limit(syscall.RLIMIT_CPU, MaxCPUSeconds)
	limit(syscall.RLIMIT_DATA, maxMemoryBytes)
	limit(syscall.RLIMIT_FSIZE, maxOutputBytes)
	runtime.DeterministicStart()
	synctest.Run(func() {
		Reseed(seed)
		main()
		Exit()
	})
}

func limit(resource int, most uint64) {
	var limits syscall.Rlimit
	if syscall.Getrlimit(resource, &limits) == nil && most < limits.Cur {
		limits.Cur = most
		_ = syscall.Setrlimit(resource, &limits) // the run is the same without the limit
	}
}

// Exit ends the process with exit code 0. Unlike os.Exit, it is no failure.
func Exit() { syscall.Exit(0) }

// Print writes to standard output, and takes no lock.
func Print(text []byte) { _, _ = syscall.Write(syscall.Stdout, text) }

// Reseed makes all later choices independent of the number of earlier ones.
func Reseed(seed uint64) { runtime.DeterministicReseed(seed) }

// Enter gives this goroutine another context, or none. It returns the previous one.
func Enter(context *Context) (previous *Context) { return runtime.DeterministicEnter(context) }

// OnPoint sets the function that a goroutine calls at each point. It runs without a context, and may wait.
func OnPoint(hook func(*Context)) { runtime.DeterministicOnPoint = hook }

// OnFailure sets the function that a goroutine with a context calls before its panic, its misuse of a mutex, or its
// os.Exit ends the process.
func OnFailure(hook func(*Context)) { runtime.DeterministicOnFailure = hook }

// Point is a point of the program's own.
func Point() { runtime.DeterministicPoint() }

// Points returns the number of points so far: a measure of work that does not depend on the machine.
func Points() int64 { return runtime.DeterministicPoints }

// HeldLocks returns the number of mutexes that this goroutine holds.
func HeldLocks() int { return runtime.DeterministicHeldLocks() }

// ReturnAddresses fills pcs with the innermost frames of this goroutine. It is many times as fast as runtime.Callers,
// but omits inlined functions: use the result as the key of a cache.
func ReturnAddresses(pcs []uintptr) { runtime.DeterministicReturnAddresses(pcs) }

// A Sender describes a goroutine at the moment of a send: its id, the number of its locks, and its stack.
type Sender = runtime.DeterministicSender

// WatchSenders fills sender whenever this goroutine receives from an unbuffered channel. Pass nil to stop.
func WatchSenders(sender *Sender) { runtime.DeterministicWatchSenders(sender) }

// A Waiter is a goroutine that has a context, and waits.
type Waiter struct {
	Context   *Context
	Reason    string // as in a traceback, such as "sync.Mutex.Lock" or "chan send"
	Since     time.Duration
	HeldLocks int
	Stack     []uintptr // for runtime.CallersFrames
}

// Waiters returns all of them.
func Waiters() (all []Waiter) {
	runtime.DeterministicWaiting(func(context *Context, reason string, waited int64, locks int, stack []uintptr) {
		all = append(all, Waiter{context, strings.TrimSuffix(reason, " (durable)"), time.Duration(waited), locks, stack})
	})
	return all
}
