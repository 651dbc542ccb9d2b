package lab

// The variables of Figure 2, found by their usual names. A guess can be wrong, so they serve to explain a finding.
// A verdict rests on them in only one place: the term and the answer of a RequestVote.

import (
	"reflect"
	"regexp"
	"slices"
	"strings"

	"raftproof/simulation"
)

// A field is a guess: a pattern for its name, and a test of its type.
type field struct {
	pattern *regexp.Regexp
	fits    func(reflect.Type) bool
	paths   map[reflect.Type][]int
}

func named(pattern string, fits func(reflect.Type) bool) *field {
	return &field{regexp.MustCompile("(?i)^(" + pattern + ")$"), fits, map[reflect.Type][]int{}}
}

var (
	termField      = named(`(leader|candidate|follower|response|reply|cur|curr|current)?_?term`, isInt)
	commitField    = named(`(leaders?|ld|last)?_?comm?it(ted|ed)?_?(log)?_?(index|idx|id)?`, isInt)
	entriesField   = named(`.*`, isLog)
	entryTerm      = named(`.*term.*`, isInt)
	entryIndex     = named(`(log|entry|command|cmd)?_?(index|idx)`, isInt)
	entryCommand   = named(`.*`, isInterface)
	grantedField   = named(`(is)?_?(vote)?_?grant.*`, isBool)
	successField   = named(`(is)?succe.*|ok`, isBool)
	previousIndex  = named(`(leader)?pre.*(index|idx|id)`, isInt)
	previousTerm   = named(`(leader)?pre.*term`, isInt)
	lastIndex      = named(`(candidate)?last_?(log|included?)?_?(index|idx)`, isInt)
	lastTerm       = named(`(candidate)?last_?(log|included?)?_?term`, isInt)
	snapshotIndex  = named(`.*(includ|snap|last).*(index|idx)|index`, isInt)
	snapshotTerm   = named(`.*(includ|snap|last).*term`, isInt)
	flagField      = named(`.*`, isBool)
	selectorField  = named(`(is)?pre.*|.*(type|kind|phase|stage|mode)`, func(reflect.Type) bool { return true })
	snapshotFields = named(`.*`, func(t reflect.Type) bool { return t == reflect.TypeFor[[]byte]() })
)

func isInt(t reflect.Type) bool       { return t.Kind() >= reflect.Int && t.Kind() <= reflect.Uint64 }
func isBool(t reflect.Type) bool      { return t.Kind() == reflect.Bool }
func isInterface(t reflect.Type) bool { return t.Kind() == reflect.Interface }
func isLog(t reflect.Type) bool {
	return t.Kind() == reflect.Slice && entryTerm.path(t.Elem()) != nil && entryCommand.path(t.Elem()) != nil
}

const maxDepth = 3

// path searches a struct and the structs in it, breadth first. It is nil if no field fits.
func (f *field) path(root reflect.Type) []int {
	if path, isKnown := f.paths[root]; isKnown {
		return path
	}
	f.paths[root] = nil
	type member struct {
		reflect.Type
		path []int
	}
	for queue := []member{{root, nil}}; len(queue) > 0; queue = queue[1:] {
		t, above := queue[0].Type, queue[0].path
		if t.Kind() == reflect.Pointer {
			t = t.Elem()
		}
		for i := 0; t.Kind() == reflect.Struct && len(above) < maxDepth && i < t.NumField(); i++ {
			path := append(slices.Clone(above), i)
			if f.pattern.MatchString(t.Field(i).Name) && f.fits(t.Field(i).Type) {
				f.paths[root] = path
				return path
			}
			queue = append(queue, member{t.Field(i).Type, path})
		}
	}
	return nil
}

// in returns the field of a value, or the invalid value.
func (f *field) in(value reflect.Value) (found reflect.Value) {
	if path := f.path(value.Type()); path != nil && reflect.Indirect(value).IsValid() {
		found, _ = reflect.Indirect(value).FieldByIndexErr(path)
	}
	return found
}

// read returns the fields of a value, and whether it has all of them.
func read(value reflect.Value, fields ...*field) ([]reflect.Value, bool) {
	found := make([]reflect.Value, len(fields))
	for i, f := range fields {
		if found[i] = f.in(value); !found[i].IsValid() {
			return nil, false
		}
	}
	return found, true
}

func number(v reflect.Value) int {
	if v.Kind() == reflect.Struct { // such as atomic.Int64
		v = v.FieldByName("v")
	}
	if v.CanUint() {
		return int(v.Uint())
	}
	return int(v.Int())
}

// commandIn returns the command in a field of the type any; 0 if it is none of ours.
func commandIn(v reflect.Value) int {
	if v.Kind() == reflect.Interface {
		v = v.Elem()
	}
	if v.CanInt() && simulation.IsCommand(int(v.Int())) {
		return int(v.Int())
	}
	return 0
}

func entriesIn(log reflect.Value) (entries []simulation.Entry) {
	for i := range log.Len() {
		var entry simulation.Entry
		if found, ok := read(log.Index(i), entryTerm, entryCommand); ok {
			entry = simulation.Entry{Term: number(found[0]), Command: commandIn(found[1])}
		}
		entries = append(entries, entry)
	}
	return entries
}

func (l *lab) describe(r rpc) simulation.Message {
	value := reflect.ValueOf(r.value)
	m := simulation.Message{Type: r.method + " call", Fields: r.value}
	if term := termField.in(value); term.IsValid() {
		m.Term = number(term)
	}
	name := strings.ToLower(r.method)
	switch {
	case strings.Contains(name, "vote"):
		if realVote.MatchString(name) { // any other name may be that of a pre-vote
			describeVote(&m, value, r.isReply)
		}
	case strings.Contains(name, "snapshot"):
		describeSnapshot(&m, value, r.isReply)
	case r.isReply:
		if success := successField.in(value); success.IsValid() {
			m.Type, m.OK = simulation.AppendEntries, success.Bool()
		}
	default:
		l.describeEntries(&m, value)
	}
	if !r.isReply && (m.Type == simulation.RequestVote || m.Type == simulation.AppendEntries) {
		m.Index, m.Commit = m.Index+l.shift, m.Commit+l.shift
	} else if l.shift != 0 && m.Content != nil {
		m.Index = *m.Content // such solutions differ in how they count the index of a snapshot
	}
	return m
}

var realVote = regexp.MustCompile(`^(handle|on|rpc)?requestvote(handler|rpc)?$`)

func describeVote(m *simulation.Message, value reflect.Value, isReply bool) {
	if granted := grantedField.in(value); isReply && granted.IsValid() {
		m.Type, m.OK = simulation.RequestVote, granted.Bool()
	}
	// With a flag, the same method may serve for pre-votes, of which a server may grant many.
	mayBePreVote := flagField.in(value).IsValid() || selectorField.in(value).IsValid()
	if found, ok := read(value, termField, lastIndex, lastTerm); ok && !isReply && !mayBePreVote {
		m.Type, m.Index, m.IndexTerm = simulation.RequestVote, number(found[1]), number(found[2])
	}
}

func describeSnapshot(m *simulation.Message, value reflect.Value, isReply bool) {
	if isReply {
		m.Type = simulation.InstallSnapshot // it does not say whether the snapshot was installed
	} else if found, ok := read(value, termField, snapshotIndex, snapshotTerm, snapshotFields); ok {
		content := simulation.SnapshotIndex(found[3].Bytes())
		m.Content = &content
		m.Type, m.Index, m.IndexTerm = simulation.InstallSnapshot, number(found[1]), number(found[2])
	}
}

func (l *lab) describeEntries(m *simulation.Message, value reflect.Value) {
	found, ok := read(value, termField, previousIndex, previousTerm, commitField, entriesField)
	if !ok || number(found[1])+l.shift < 0 { // some solutions mark a heartbeat with the index -1
		return
	}
	m.Type, m.Index, m.IndexTerm, m.Commit = simulation.AppendEntries, number(found[1]), number(found[2]), number(found[3])
	m.Entries = entriesIn(found[4])
	if len(m.Entries) == 1 && m.Entries[0].Command == 0 && m.Entries[0].Term < 1 { // a placeholder in a heartbeat
		m.Entries = nil
	}
}
