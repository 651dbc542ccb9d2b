// An adapter for lockstep that drives the Raft core of dragonboat, the package internal/raft.
package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"slices"

	"github.com/lni/dragonboat/v3/logger"
	pb "github.com/lni/dragonboat/v3/raftpb"
)

var (
	checkQuorum = flag.Bool("check-quorum", false, "leaders step down without a quorum")
	compact     = flag.Bool("compact", false, "logs keep only two applied entries")
	observers   = flag.Bool("observers", false, "spares join as observers, and can be promoted")
)

type request struct {
	Do, Server, Value, Member, To string
	Servers, Spares               []string
	Message                       int
}

type cluster struct {
	servers  map[string]*server
	messages []pb.Message
}

func (c *cluster) begin(r request) object {
	*c = cluster{servers: map[string]*server{}}
	var steps []object
	for _, name := range slices.Concat(r.Servers, r.Spares) {
		c.servers[name] = newServer(name, r.Servers)
		steps = append(steps, c.finish(c.servers[name], object{"event": "start"}))
	}
	header := object{"format": "raftproof/trace/1", "servers": r.Servers, "network": "duplicating"}
	return object{"peer": "dragonboat v3.3.8", "header": header, "steps": steps}
}

func (c *cluster) respond(r request) (response object) {
	defer func() {
		if failure := recover(); failure != nil {
			response = object{"error": fmt.Sprint(failure)}
		}
	}()
	s, step := c.servers[r.Server], object{"event": r.Do}
	switch r.Do {
	case "begin":
		return c.begin(r)
	case "crash": // the restart drops the volatile state
		return object{"steps": []object{}}
	case "restart":
		step["event"] = "start"
		s.start()
	case "timeout":
		s.timeout()
	case "heartbeat":
		s.heartbeat()
	case "propose":
		s.propose(r.Value)
	case "change":
		step["event"] = "propose"
		s.change(idOf(r.Member), r.To, c.servers[r.Member].joinsAsObserver())
	case "deliver":
		m := c.messages[r.Message]
		s, step = c.servers[nameOf(m.To)], object{"event": "receive", "message": tracedMessage(r.Message, m)}
		m.Entries = slices.Clone(m.Entries)
		s.peer.Handle(m)
	default:
		return object{"unsupported": "unknown request"}
	}
	return object{"steps": []object{c.finish(s, step)}}
}

// finish lets the server do all its work, and adds the results to the step.
func (c *cluster) finish(s *server, step object) object {
	messages, saved := s.work()
	sends := []object{}
	for _, m := range messages {
		m.Entries = slices.Clone(m.Entries)
		sends = append(sends, tracedMessage(len(c.messages), m))
		c.messages = append(c.messages, m)
	}
	if len(saved) > 0 {
		step["log"] = object{"keep": saved[0].Index - 1, "entries": tracedEntries(saved)}
	}
	step["server"], step["state"], step["sends"] = nameOf(s.id), s.tracedState(), sends
	return step
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}

func main() {
	flag.Parse()
	logger.GetLogger("raft").SetLevel(logger.ERROR)
	logger.GetLogger("config").SetLevel(logger.ERROR)
	requests, responses := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	var c cluster
	for {
		var r request
		if err := requests.Decode(&r); err == io.EOF {
			return
		} else if err != nil {
			log.Fatal(err)
		}
		must(responses.Encode(c.respond(r)))
	}
}
