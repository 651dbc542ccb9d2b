package raft

import "sync"

type Persister struct {
	mu                  sync.Mutex
	raftstate, snapshot []byte
}

func (p *Persister) Save(state, snapshot []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.raftstate, p.snapshot = state, snapshot
}

func (p *Persister) Read() (state, snapshot []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.raftstate, p.snapshot
}
