package lab

// Reads the variables of Figure 2 from the struct of a solution.

import (
	"fmt"
	"reflect"
	"regexp"
	"strings"

	"raftproof/simulation"
)

// A variable has the name that --field uses, and a description of the types that can be read.
type variable struct {
	name, expected string
	*field
}

var (
	variables = []variable{
		{"term", "an integer", named(`(cur|curr|current|my)?_?term_?(id|num|number)?`, isCounter)},
		{"vote", "an integer", named(`.*voted?_?(for|to).*|vote|voted`, isVote)},
		{"commit", "an integer", named(`(last|max|cur|current)?_?comm?it(ted|ed)?_?(log)?_?(index|idx|id)?`, isCounter)},
		{"log", "a slice of structs with a term and a command", named(`.*(log|entr).*|data|items`, isLog)},
	}
	baseField = named(`(last_?(included?|snapshot)|snapshot_?(last)?)_?(index|idx)|base_?(index|idx)?`, isCounter)
)

func useNames(names map[string]string) {
	for _, v := range variables {
		if name, isGiven := names[v.name]; isGiven {
			v.pattern = regexp.MustCompile("^" + regexp.QuoteMeta(name) + "$")
		}
	}
}

func isCounter(t reflect.Type) bool {
	return isInt(t) || t.PkgPath() == "sync/atomic" && (strings.HasSuffix(t.Name(), "32") || strings.HasSuffix(t.Name(), "64"))
}

// isVote also accepts a pointer that is nil without a vote, and a map from terms to votes.
func isVote(t reflect.Type) bool {
	return isCounter(t) || (t.Kind() == reflect.Pointer || t.Kind() == reflect.Map && isInt(t.Key())) && isInt(t.Elem())
}

func (s *server) voteIn(v reflect.Value, term int) int {
	if v.Kind() == reflect.Map {
		v = v.MapIndex(reflect.ValueOf(term).Convert(v.Type().Key()))
	}
	if v = reflect.Indirect(v); !v.IsValid() || term == 0 || number(v) < 0 || number(v) >= s.host.Servers {
		return simulation.Nobody
	}
	return number(v)
}

func (s *server) WhyUnreadable() string { return s.unreadable }

// readVariables returns the fields in the order of `variables`, and notes which of them are missing.
func (s *server) readVariables() (found []reflect.Value) {
	var missing, options []string
	for _, v := range variables {
		value := v.in(s.raft)
		if found = append(found, value); !value.IsValid() {
			missing = append(missing, fmt.Sprintf("%s (%s)", v.name, v.expected))
			options = append(options, "--field "+v.name+"=NAME")
		}
	}
	if missing != nil {
		s.unreadable = "no field was found for " + strings.Join(missing, ", ") + "; give " + strings.Join(options, " ")
	}
	return found
}

func (s *server) State() (simulation.State, bool) {
	found := s.readVariables()
	if s.unreadable != "" {
		return simulation.State{}, false
	}
	term, commit, log := max(0, number(found[0])), number(found[2]), found[3]
	if !s.isInspected {
		// A base that starts at 1 is the first index of the log, not the last index of the snapshot.
		base := baseField.in(s.raft)
		s.hasBase = base.IsValid() && number(base) <= 0
		if s.isInspected = true; log.Len() > 1 {
			s.unreadable = "the log of a new server has more than a dummy entry"
		} else if log.Len() == 0 && commit == -1 {
			s.shift = 1
		}
	}
	state := simulation.State{Term: term, Vote: s.voteIn(found[1], term), Commit: max(0, commit+s.shift)}
	state.Saved = simulation.SnapshotIndex(*s.host.Disk.(disk).field("snapshot"))
	state.Offset, state.Log = s.readLog(log, state.Saved)
	return state, s.unreadable == ""
}

// readLog does not guess how a solution computes indexes after a snapshot: Start has returned those of the commands.
func (s *server) readLog(log reflect.Value, compacted int) (offset int, entries []simulation.Entry) {
	entries = entriesIn(log)
	for i, entry := range entries {
		if command := entryCommand.in(log.Index(i)); i > 0 && entry.Command == 0 && command.IsValid() {
			if inner := reflect.Indirect(command.Elem()); inner.Kind() == reflect.Struct && inner.NumField() > 0 {
				s.unreadable = fmt.Sprintf("the log contains a %v in place of a command", inner.Type())
			}
		}
	}
	base := 0
	if found := baseField.in(s.raft); s.hasBase && found.IsValid() {
		base = number(found)
	}
	compacted = max(compacted, base)
	if compacted == 0 && len(entries) > 0 && entries[0].Term > 0 { // the disk may have lost the snapshot
		compacted = s.lastCompacted[s.host.ID]
	}
	s.lastCompacted[s.host.ID] = compacted
	if len(entries) > 0 && entries[0].Command == 0 { // most logs begin with a dummy entry
		entries = entries[1:]
		if index := entryIndex.in(log.Index(0)); index.IsValid() {
			compacted = max(compacted, number(index))
		}
	}
	if !s.hasSnapshots {
		return 0, entries
	}
	// The first command decides, so that later entries at wrong indexes are shown where they are.
	for i, entry := range entries {
		if index, isKnown := s.indexOf[entry.Command]; isKnown {
			if first := index - i; first > 0 && (first == compacted || first == base) { // the log begins with the last entry of the snapshot
				return first, entries[1:]
			}
			return max(0, index-i-1), entries
		}
	}
	return compacted, entries
}
