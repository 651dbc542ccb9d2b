// Package labrpc stands in for the course's network. The simulation replaces the body of Call; raft_test.go uses it.
package labrpc

type ClientEnd struct {
	Deliver func(method string, args, reply any) bool
}

func (e *ClientEnd) Call(method string, args any, reply any) bool {
	return e.Deliver(method, args, reply)
}
