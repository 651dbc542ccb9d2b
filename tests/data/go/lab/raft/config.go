package raft

import (
	"math/rand"
	"sync"
	"time"

	"lab/labrpc"
)

// A config stands in for the course's tester: three servers in a network that delays replies.
type config struct {
	mu      sync.Mutex
	rafts   []*Raft
	applied []int
}

func newConfig() *config {
	c := &config{rafts: make([]*Raft, 3), applied: make([]int, 3)}
	var ends []*labrpc.ClientEnd
	for to := range c.rafts {
		ends = append(ends, &labrpc.ClientEnd{Deliver: func(_ string, args, reply any) bool {
			switch args := args.(type) {
			case *RequestVoteArgs:
				c.rafts[to].RequestVote(args, reply.(*RequestVoteReply))
			case *AppendEntriesArgs:
				c.rafts[to].AppendEntries(args, reply.(*AppendEntriesReply))
			case *InstallSnapshotArgs:
				c.rafts[to].InstallSnapshot(args, reply.(*InstallSnapshotReply))
			}
			time.Sleep(time.Duration(rand.Intn(20)) * time.Millisecond)
			return true
		}})
	}
	for me := range c.rafts {
		applyCh := make(chan ApplyMsg)
		c.rafts[me] = Make(ends, me, &Persister{}, applyCh)
		go func() {
			for m := range applyCh {
				c.mu.Lock()
				c.applied[me] = max(m.CommandIndex, m.SnapshotIndex)
				c.mu.Unlock()
				if m.CommandIndex%10 == 9 {
					c.rafts[me].Snapshot(m.CommandIndex, []byte{1})
				}
			}
		}()
	}
	return c
}
