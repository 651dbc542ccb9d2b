// Command racy has one experiment for each promise of the deterministic runtime. Usage: racy EXPERIMENT SEED
package main

import (
	crypto "crypto/rand"
	"fmt"
	"math/rand"
	"os"
	"runtime"
	"strconv"
	"sync"
	"time"

	"raftproof/deterministic"
)

var madeBeforeTheRun = make(chan int)

var garbage []byte

var experiments = map[string]func(){
	"goroutines": func() {
		var all sync.WaitGroup
		for i := 0; i < 20; i++ {
			all.Add(1)
			go func(i int) { fmt.Print(i, " "); all.Done() }(i)
		}
		all.Wait()
	},
	"select": func() {
		ready := make(chan int)
		close(ready)
		for i := 0; i < 40; i++ {
			select {
			case <-ready:
				fmt.Print("a")
			case <-ready:
				fmt.Print("b")
			}
		}
	},
	"timers": func() {
		for i := 0; i < 40; i++ {
			select {
			case <-time.After(time.Second):
				fmt.Print("a")
			case <-time.After(time.Second):
				fmt.Print("b")
			}
			garbage = make([]byte, 2<<20)
		}
	},
	"maps": func() {
		keys := map[string]bool{}
		for i := 0; i < 30; i++ {
			keys[fmt.Sprint(i)] = true
		}
		for key := range keys {
			fmt.Print(key, " ")
		}
	},
	"math/rand":   func() { rand.Seed(int64(os.Getpid())); fmt.Print(rand.Int63()) },
	"crypto/rand": func() { b := make([]byte, 8); crypto.Read(b); fmt.Print(b) },
	"oversleep":   func() { time.Sleep(time.Second); fmt.Print(time.Now().UnixNano()) },
	"no preemption": func() {
		runtime.GOMAXPROCS(4)
		count := 0
		go func() { count = -1 << 40 }()
		for i := 0; i < 1e8; i++ {
			count++
		}
		fmt.Print(count)
	},
	"sleep under a lock": func() {
		var mu sync.RWMutex
		start := time.Now()
		mu.Lock()
		go func() { time.Sleep(time.Hour); mu.Unlock() }()
		mu.RLock()
		fmt.Print(time.Since(start).Round(time.Second))
	},
	"global channel": func() {
		time.AfterFunc(time.Hour, func() { madeBeforeTheRun <- 1 })
		fmt.Print(<-madeBeforeTheRun)
	},
	"busy loop": func() {
		var mu sync.Mutex
		isDone := false
		time.AfterFunc(time.Second, func() { mu.Lock(); isDone = true; mu.Unlock() })
		for sawDone := false; !sawDone; mu.Unlock() {
			mu.Lock()
			sawDone = isDone
		}
		for start := time.Now(); time.Since(start) < time.Second; {
		}
		fmt.Print("done")
	},
	"points": func() {
		deterministic.OnPoint(func(c *deterministic.Context) { fmt.Print(c.Value, deterministic.HeldLocks(), " ") })
		deterministic.Enter(&deterministic.Context{Value: "p"})
		var mu sync.Mutex
		c := make(chan int, 1)
		mu.Lock()
		c <- 1
		mu.Unlock()
		time.AfterFunc(0, func() { <-c })
		deterministic.Enter(nil)
		time.Sleep(time.Second)
	},
	"waiters": func() {
		var mu sync.Mutex
		go func() { mu.Lock(); mu.Lock() }()
		time.Sleep(time.Minute)
		for _, w := range deterministic.Waiters() {
			fmt.Print(w.Reason, " ", w.Since.Round(time.Second), " ", w.HeldLocks)
		}
	},
	"panic":  func() { panic("on purpose") },
	"exit":   func() { os.Exit(3) },
	"unlock": func() { new(sync.Mutex).Unlock() },
	"memory": func() {
		for kept := [][]byte{}; ; kept = append(kept, make([]byte, 1<<30)) {
		}
	},
}

func main() {
	seed, _ := strconv.ParseUint(os.Args[2], 10, 64)
	deterministic.Run(seed, func() {
		deterministic.OnFailure(func(c *deterministic.Context) { fmt.Println("fails in", c.Value) })
		deterministic.Enter(&deterministic.Context{Value: "main"})
		experiments[os.Args[1]]()
	})
}
