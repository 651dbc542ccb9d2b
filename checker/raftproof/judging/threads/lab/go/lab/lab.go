// Package lab connects an unchanged solution of the 6.824 / 6.5840 Raft lab to the package simulation.
// The types of the lab differ between years and solutions, so it knows them only by reflection.
package lab

import (
	"bytes"
	"encoding/binary"
	"encoding/gob"
	"fmt"
	"os"
	"path"
	"reflect"
	"strings"
	"unsafe"

	"raftproof/deterministic"
	"raftproof/simulation"
)

// A Solution is described by the test that ../../solution.py generates.
type Solution struct {
	Make any
	Root string // the folder of the whole course

	// Intercept is the hook that the overlay puts at the top of labrpc's Call.
	Intercept *func(end any, method string, args, reply any) bool

	// Whether the course's tester calls these methods. Before 2021, each solution had its own interface for snapshots.
	UsesSnapshot, UsesCondInstallSnapshot bool

	// Fields contains the names that the user has given for some of the variables in state.go.
	Fields map[string]string
}

// Simulate is simulation.Main for a solution.
func Simulate(solution Solution) {
	l := &lab{Solution: solution, make: reflect.ValueOf(solution.Make), links: map[any]link{}, indexOf: map[int]int{}}
	if lacking := lackOf(l.make.Type()); lacking != "" {
		fmt.Println("it does not have the lab's interface: expected", lacking)
		os.Exit(2)
	}
	l.lastCompacted = map[int]int{}
	useNames(solution.Fields)
	*solution.Intercept = l.call
	simulation.Main(simulation.Library{
		Start:        l.start,
		NewDisk:      func() simulation.Disk { return newDisk(l.make.Type().In(2).Elem()) },
		IsTested:     l.isTested,
		Describe:     func(message any) simulation.Message { return l.describe(message.(rpc)) },
		HasSnapshots: solution.UsesSnapshot,
		TellsIndexes: true,
	})
}

// lackOf returns the first part of the course's interface that a solution has changed, or "".
func lackOf(make reflect.Type) string {
	if make.NumIn() != 4 || make.NumOut() != 1 || make.In(2).Kind() != reflect.Pointer || make.In(3).Kind() != reflect.Chan {
		return "Make(peers, me, persister, applyCh)"
	}
	has := func(t reflect.Type, name string, kind reflect.Kind) bool {
		if t.Kind() == reflect.Pointer {
			t = t.Elem()
		}
		if t.Kind() != reflect.Struct {
			return false
		}
		field, exists := t.FieldByName(name)
		return exists && (field.Type.Kind() == kind || kind == reflect.Int && isInt(field.Type))
	}
	if !has(make.In(2), "raftstate", reflect.Slice) || !has(make.In(2), "snapshot", reflect.Slice) {
		return "the course's Persister, with the fields raftstate and snapshot"
	}
	message := make.In(3).Elem()
	if !has(message, "CommandValid", reflect.Bool) || !has(message, "CommandIndex", reflect.Int) || !has(message, "Command", reflect.Interface) {
		return "an ApplyMsg with CommandValid, Command and CommandIndex, as since 2018"
	}
	for i, name := range []string{"GetState", "Start"} {
		if method, exists := make.Out(0).MethodByName(name); !exists || method.Type.NumOut() != 2+i {
			return []string{"GetState() (int, bool)", "Start(command) (int, int, bool)"}[i]
		}
	}
	return ""
}

type lab struct {
	Solution
	make          reflect.Value
	links         map[any]link // by *labrpc.ClientEnd
	indexOf       map[int]int  // the index that Start has returned for each command
	lastCompacted map[int]int  // by server: the index of its latest known snapshot

	shift        int    // 1 if the solution counts its entries from 0, unlike the paper
	isInspected  bool   // the first state has been read
	hasBase      bool   // baseField is the last index of the snapshot
	hasSnapshots bool   // some server has been asked to take one
	unreadable   string // why the state cannot be read
}

type link struct {
	from *simulation.Host
	to   int
}

func (l *lab) isTested(_, file string) bool {
	folder := path.Base(path.Dir(file))
	isOfCourse := folder == "labrpc" || folder == "labgob" || strings.HasPrefix(folder, "tester") || path.Base(file) == "persister.go"
	return strings.HasPrefix(file, l.Root+"/") && !isOfCourse && !strings.HasSuffix(file, "_test.go")
}

// The disk

type disk struct{ persister reflect.Value }

func newDisk(persister reflect.Type) disk { return disk{reflect.New(persister)} }

// field avoids the methods of the persister, which lock.
func (d disk) field(name string) *[]byte {
	return (*[]byte)(unsafe.Pointer(d.persister.Elem().FieldByName(name).UnsafeAddr()))
}

func (d disk) Copy() simulation.Disk {
	copied := newDisk(d.persister.Type().Elem())
	for _, name := range []string{"raftstate", "snapshot"} {
		*copied.field(name) = bytes.Clone(*d.field(name))
	}
	return copied
}

// Has searches for the command as gob encodes an int of four bytes: the negated length, and twice its value.
func (d disk) Has(_, command int) bool {
	return bytes.Contains(*d.field("raftstate"), binary.BigEndian.AppendUint32([]byte{0xfc}, uint32(2*command)))
}

// A server

type server struct {
	*lab
	host    *simulation.Host
	raft    reflect.Value
	made    chan struct{}
	methods map[string]reflect.Value
}

func (l *lab) start(host *simulation.Host) simulation.Server {
	s := &server{lab: l, host: host, made: make(chan struct{}), methods: map[string]reflect.Value{}}
	signature, d := l.make.Type(), host.Disk.(disk)
	peers := reflect.MakeSlice(signature.In(0), host.Servers, host.Servers)
	for to := range host.Servers {
		peers.Index(to).Set(reflect.New(peers.Type().Elem().Elem()))
		l.links[peers.Index(to).Interface()] = link{host, to}
	}
	// As the course's service does, the state machine begins with the saved snapshot.
	if snapshot := *d.field("snapshot"); simulation.SnapshotIndex(snapshot) > 0 {
		host.Restore(simulation.SnapshotIndex(snapshot), snapshot)
	}
	applyCh := reflect.MakeChan(reflect.ChanOf(reflect.BothDir, signature.In(3).Elem()), 0)
	go func() {
		for {
			deterministic.WatchSenders(&host.Sender)
			message, isOpen := applyCh.Recv()
			if deterministic.WatchSenders(nil); !isOpen {
				return
			}
			s.apply(reflect.Indirect(message))
		}
	}()
	me := reflect.ValueOf(host.ID).Convert(signature.In(1))
	if s.raft = l.make.Call([]reflect.Value{peers, me, d.persister, applyCh})[0]; s.raft.Kind() == reflect.Interface {
		s.raft = s.raft.Elem() // since 2025
	}
	close(s.made)
	return s
}

func (s *server) method(name string) reflect.Value {
	if _, isKnown := s.methods[name]; !isKnown {
		s.methods[name] = s.raft.MethodByName(name)
	}
	if !s.methods[name].IsValid() {
		panic(fmt.Sprintf("%v has no method %s", s.raft.Type(), name))
	}
	return s.methods[name]
}

func (s *server) invoke(name string, arguments ...any) []reflect.Value {
	method := s.method(name)
	values := make([]reflect.Value, len(arguments))
	for i, argument := range arguments {
		values[i] = reflect.ValueOf(argument).Convert(method.Type().In(i))
	}
	return method.Call(values)
}

func (s *server) Leadership() (int, bool) {
	results := s.invoke("GetState")
	return number(results[0]), results[1].Bool()
}

func (s *server) Propose(command int) (index, term int) {
	results := s.invoke("Start", command)
	if !results[2].Bool() {
		return 0, 0
	}
	if number(results[0]) < 1 {
		return -1, 0 // wrong for any command, whereas 0 would mean that it has not told
	}
	s.indexOf[command] = number(results[0])
	return number(results[0]), number(results[1])
}

// apply is the service. Like the course's, it calls Snapshot before it receives the next message.
func (s *server) apply(message reflect.Value) {
	isSet := func(name string) bool { field := message.FieldByName(name); return field.IsValid() && field.Bool() }
	if s.UsesSnapshot && isSet("SnapshotValid") {
		index, data := number(message.FieldByName("SnapshotIndex")), message.FieldByName("Snapshot").Bytes()
		if s.UsesCondInstallSnapshot {
			<-s.made
			if !s.invoke("CondInstallSnapshot", number(message.FieldByName("SnapshotTerm")), index, data)[0].Bool() {
				return
			}
		}
		s.host.Restore(index, data)
	} else if isSet("CommandValid") {
		index := number(message.FieldByName("CommandIndex"))
		if s.host.Apply(index, commandIn(message.FieldByName("Command"))) {
			<-s.made
			s.hasSnapshots = true
			s.invoke("Snapshot", index, s.host.Snapshot())
		}
	}
}

// The network

type rpc struct {
	method  string // without "Raft."
	value   any
	isReply bool
}

func (l *lab) call(end any, method string, args, reply any) bool {
	to := l.links[end]
	request := rpc{method: method[strings.LastIndex(method, ".")+1:], value: clone(args, reflect.TypeOf(args))}
	answer, ok := to.from.Call(to.to, request)
	if ok {
		transfer(answer.(rpc).value, reply)
	}
	return ok
}

func (s *server) Handle(request any) any {
	r := request.(rpc)
	signature := s.method(r.method).Type()
	reply := reflect.New(signature.In(1).Elem()).Interface()
	s.invoke(r.method, clone(r.value, signature.In(0)), reply)
	return rpc{r.method, clone(reply, signature.In(1)), true}
}

// Values pass through gob, as in the course: unexported fields are dropped, and zero values overwrite nothing.
// One stream serves all messages, because most of gob's cost is in the first message of a stream.
var (
	wire    bytes.Buffer
	encoder = gob.NewEncoder(&wire)
	decoder = gob.NewDecoder(&wire)
)

func transfer(from, to any) {
	previous := deterministic.Enter(nil) // no other goroutine may use the stream meanwhile
	err := encoder.Encode(from)
	if err == nil {
		err = decoder.Decode(to)
	}
	deterministic.Enter(previous)
	if err != nil {
		panic(fmt.Sprintf("an RPC cannot carry %T: %v", from, err))
	}
}

func clone(value any, as reflect.Type) any {
	copied := reflect.New(as)
	transfer(value, copied.Interface())
	return copied.Elem().Interface()
}
