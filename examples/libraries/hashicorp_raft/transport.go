package main

import (
	"bytes"
	"errors"
	"io"
	"strconv"

	"github.com/hashicorp/raft"

	"raftproof/simulation"
)

// A transport behaves like raft.NetworkTransport without pipelining.
type transport struct {
	host        *simulation.Host
	consumer    chan raft.RPC
	onHeartbeat func(raft.RPC)
}

type snapshotRequest struct {
	*raft.InstallSnapshotRequest
	data []byte
}

// call copies the request, because the library uses its memory again.
func call[Request, Response any](t *transport, to raft.ServerID, request *Request, response *Response) error {
	copied := *request
	return send(t, to, &copied, response)
}

func send[Response any](t *transport, to raft.ServerID, request any, response *Response) error {
	id, _ := strconv.Atoi(string(to))
	reply, ok := t.host.Call(id, request)
	if !ok {
		return errors.New("timeout")
	}
	if answer, isSet := reply.(raft.RPCResponse).Response.(*Response); isSet {
		*response = *answer
	}
	return reply.(raft.RPCResponse).Error
}

// Handle gives heartbeats to their own handler, beside the library's main goroutine, as raft.NetworkTransport does.
func (t *transport) Handle(request any) any {
	responses := make(chan raft.RPCResponse, 1)
	rpc := raft.RPC{Command: request, RespChan: responses}
	if r, isSnapshot := request.(snapshotRequest); isSnapshot {
		rpc.Command, rpc.Reader = r.InstallSnapshotRequest, bytes.NewReader(r.data)
	}
	if r, ok := request.(*raft.AppendEntriesRequest); ok && r.PrevLogEntry+r.LeaderCommitIndex == 0 && len(r.Entries) == 0 {
		t.onHeartbeat(rpc)
	} else {
		t.consumer <- rpc
	}
	return <-responses
}

func (t *transport) AppendEntries(
	to raft.ServerID, _ raft.ServerAddress, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse,
) error {
	return call(t, to, request, response)
}

func (t *transport) RequestVote(
	to raft.ServerID, _ raft.ServerAddress, request *raft.RequestVoteRequest, response *raft.RequestVoteResponse,
) error {
	return call(t, to, request, response)
}

func (t *transport) RequestPreVote(
	to raft.ServerID, _ raft.ServerAddress, request *raft.RequestPreVoteRequest, response *raft.RequestPreVoteResponse,
) error {
	return call(t, to, request, response)
}

func (t *transport) TimeoutNow(
	to raft.ServerID, _ raft.ServerAddress, request *raft.TimeoutNowRequest, response *raft.TimeoutNowResponse,
) error {
	return call(t, to, request, response)
}

func (t *transport) InstallSnapshot(
	to raft.ServerID, _ raft.ServerAddress, request *raft.InstallSnapshotRequest, response *raft.InstallSnapshotResponse,
	snapshot io.Reader,
) error {
	copied := *request
	data, _ := io.ReadAll(snapshot)
	return send(t, to, snapshotRequest{&copied, data}, response)
}

func (t *transport) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

func (t *transport) Consumer() <-chan raft.RPC                  { return t.consumer }
func (t *transport) SetHeartbeatHandler(handler func(raft.RPC)) { t.onHeartbeat = handler }
func (t *transport) LocalAddr() raft.ServerAddress              { return raft.ServerAddress(nameOf(t.host.ID)) }

func (t *transport) EncodePeer(_ raft.ServerID, address raft.ServerAddress) []byte {
	return []byte(address)
}
func (t *transport) DecodePeer(address []byte) raft.ServerAddress { return raft.ServerAddress(address) }

func describe(message any) simulation.Message {
	if reply, isReply := message.(raft.RPCResponse); isReply {
		message = reply.Response
	}
	switch m := message.(type) {
	case *raft.RequestVoteRequest:
		return simulation.Message{Type: simulation.RequestVote, Term: shown(m.Term), Index: shown(m.LastLogIndex), IndexTerm: shown(m.LastLogTerm)}
	case *raft.RequestVoteResponse:
		return simulation.Message{Type: simulation.RequestVote, Term: shown(m.Term), OK: m.Granted}
	case *raft.RequestPreVoteRequest:
		return simulation.Message{Type: simulation.PreVote, Term: shown(m.Term), Index: shown(m.LastLogIndex), IndexTerm: shown(m.LastLogTerm)}
	case *raft.RequestPreVoteResponse:
		return simulation.Message{Type: simulation.PreVote, Term: shown(m.Term), OK: m.Granted}
	case *raft.AppendEntriesRequest:
		return describeEntries(m)
	case *raft.AppendEntriesResponse:
		return simulation.Message{Type: simulation.AppendEntries, Term: shown(m.Term), OK: m.Success}
	case snapshotRequest:
		return simulation.Message{Type: simulation.InstallSnapshot, Term: shown(m.Term), Index: shown(m.LastLogIndex), IndexTerm: shown(m.LastLogTerm)}
	case *raft.TimeoutNowRequest:
		return simulation.Message{Type: "TimeoutNow"}
	}
	return simulation.Message{}
}

func describeEntries(m *raft.AppendEntriesRequest) simulation.Message {
	described := simulation.Message{
		Type: simulation.AppendEntries, Term: shown(m.Term), Index: shown(m.PrevLogEntry), IndexTerm: shown(m.PrevLogTerm),
		Commit: shown(m.LeaderCommitIndex),
	}
	for _, log := range m.Entries {
		if log.Index > 1 {
			described.Entries = append(described.Entries, entryOf(*log))
		}
	}
	return described
}
