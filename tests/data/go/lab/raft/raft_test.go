package raft

import (
	"fmt"
	"testing"
	"time"
)

func TestAgreement(t *testing.T) {
	c := newConfig()
	time.Sleep(3 * time.Second)
	for _, r := range c.rafts {
		r.Start(1)
	}
	time.Sleep(time.Second)
	if fmt.Sprint(c.applied) != "[1 1 1]" {
		t.Fatalf("the servers have applied %v", c.applied)
	}
}

// TestFlaky fails in a third of its runs, whatever the Raft does.
func TestFlaky(t *testing.T) {
	c := newConfig()
	time.Sleep(3 * time.Second)
	if term, leads := c.rafts[0].GetState(); leads {
		fmt.Println("debug output of the test")
		t.Fatalf("server 0 leads term %d", term)
	}
}
