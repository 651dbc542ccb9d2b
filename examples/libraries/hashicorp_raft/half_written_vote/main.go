// Command half_written_vote shows a wrong vote in github.com/hashicorp/raft v1.7.3. It needs nothing of raftproof.
//
// The library writes a vote as two values: the term, then the candidate. After a crash between them, the server has the
// new term with the candidate of an older one. It repeats that vote without comparing the logs.
package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// A disk loses the write of the candidate while it is failing, as a crash before that write would.
type disk struct {
	*raft.InmemStore
	isFailing atomic.Bool
}

func (d *disk) Set(key, value []byte) error {
	if d.isFailing.Load() && string(key) == "LastVoteCand" {
		return errors.New("the power is off")
	}
	return d.InmemStore.Set(key, value)
}

// Only server 1 runs. This program sends the requests of the servers 2 and 3.
func main() {
	isWhole := flag.Bool("whole-vote", false, "crash only after both writes")
	flag.Parse()
	store := &disk{InmemStore: raft.NewInmemStore()}
	server, network := start(store)
	members := []raft.Server{{ID: "1", Address: "1"}, {ID: "2", Address: "2"}, {ID: "3", Address: "3"}}
	must(server.BootstrapCluster(raft.Configuration{Servers: members}).Error())

	fmt.Println("term 2, vote for server 2:", askForVote(network, "2", 2, 1, 1))

	entry := &raft.Log{Index: 2, Term: 3, Data: []byte("x = 1")}
	request := raft.AppendEntriesRequest{
		RPCHeader: headerOf("3"), Term: 3, PrevLogEntry: 1, PrevLogTerm: 1, Entries: []*raft.Log{entry},
	}
	var response raft.AppendEntriesResponse
	must(network.AppendEntries("1", "1", &request, &response))
	fmt.Println("term 3, entry 2 of server 3 is on a majority:", response.Success)

	store.isFailing.Store(!*isWhole)
	askForVote(network, "3", 4, 2, 3)
	must(server.Shutdown().Error())
	store.isFailing.Store(false)
	_, network = start(store)

	fmt.Println("term 4, vote for server 2, which lacks that entry:", askForVote(network, "2", 4, 1, 1))
}

// start starts server 1, which never times out, and returns it with a transport that reaches it.
func start(store *disk) (*raft.Raft, *raft.InmemTransport) {
	config := raft.DefaultConfig()
	config.LocalID, config.LogOutput = "1", io.Discard
	config.HeartbeatTimeout, config.ElectionTimeout = time.Hour, time.Hour
	_, own := raft.NewInmemTransport("1")
	_, others := raft.NewInmemTransportWithTimeout("others", time.Minute)
	others.Connect("1", own)
	server, err := raft.NewRaft(config, &raft.MockFSM{}, store, store, raft.NewInmemSnapshotStore(), own)
	must(err)
	return server, others
}

func askForVote(network *raft.InmemTransport, candidate string, term, lastIndex, lastTerm uint64) bool {
	request := raft.RequestVoteRequest{
		RPCHeader: headerOf(candidate), Term: term, LastLogIndex: lastIndex, LastLogTerm: lastTerm,
	}
	var response raft.RequestVoteResponse
	must(network.RequestVote("1", "1", &request, &response))
	return response.Granted
}

func headerOf(server string) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(server), Addr: []byte(server)}
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}
