// An adapter that drives the Raft core of dragonboat, the package internal/raft.
package main

import (
	"flag"

	"github.com/lni/dragonboat/v3/logger"
	pb "github.com/lni/dragonboat/v3/raftpb"

	"raftproof/kit"
)

var (
	checkQuorum = flag.Bool("check-quorum", false, "leaders step down without a quorum")
	observers   = flag.Bool("observers", false, "spares join as observers, and can be promoted")
)

func main() {
	flag.Parse()
	logger.GetLogger("raft").SetLevel(logger.CRITICAL)
	logger.GetLogger("config").SetLevel(logger.CRITICAL)
	// No "pending_writes": the core gets no input during a write, and never learns of a failed write.
	can := []string{
		"applied", "batch", "change", "compact", "read", "lease_free_reads", "transfer", "tick", "unreachable",
		"crash_after",
	}
	if *checkQuorum {
		can = append(can, "check_quorum", "hears_leader")
	}
	if *observers {
		can = append(can, "learners")
	}
	kit.Serve(kit.Library[pb.Message]{
		Name: "dragonboat v3.3.8", New: newServer, Can: can, Clock: &clock,
	})
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}
