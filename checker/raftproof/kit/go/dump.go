package kit

import (
	"bytes"
	"encoding/hex"
	"reflect"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
)

// A dumper writes all that is reachable from a value as JSON, private fields included.
//
// Maps are sorted, and nil equals empty. Two pointers to one object look like two equal objects. The variables that a
// closure has captured cannot be read, so a closure is an error unless its field is ignored. Its code counts even then.
type dumper struct {
	ignoredFields []string
	essence       map[string]func(reflect.Value) any
	fields        map[reflect.Type][]field
	enclosing     []pointer
	buffer        []byte
}

type field struct {
	position int
	label    string
	onlyCode bool // a function whose captured variables are ignored
}

// unreadable is the value of the panic for a state that cannot be hashed. The text names the field.
type unreadable string

func cannotRead(what, where string) unreadable {
	field := strings.Trim(where, `":`)
	return unreadable("cannot read " + what + " in " + field + ": if no step depends on it, add the field to IgnoredFields")
}

var closureName = regexp.MustCompile(`\.func\d|-fm$`)

// A struct and its first field have the same address.
type pointer struct {
	address uintptr
	to      reflect.Type
}

func newDumper(ignoredFields []string, essence map[string]func(reflect.Value) any) *dumper {
	return &dumper{ignoredFields: ignoredFields, essence: essence, fields: map[reflect.Type][]field{}}
}

// text returns the dump of a value. It is valid until the next call.
func (d *dumper) text(value any) []byte {
	d.buffer = d.dump(d.buffer[:0], reflect.ValueOf(value), "the server")
	return d.buffer
}

// dump appends a value; where is the label of its field.
func (d *dumper) dump(out []byte, v reflect.Value, where string) []byte {
	switch kind := v.Kind(); {
	case v.CanUint():
		return strconv.AppendUint(out, v.Uint(), 10)
	case v.CanInt():
		return strconv.AppendInt(out, v.Int(), 10)
	case v.CanFloat():
		return strconv.AppendQuote(out, strconv.FormatFloat(v.Float(), 'g', -1, 64))
	case kind == reflect.Bool:
		return strconv.AppendBool(out, v.Bool())
	case kind == reflect.String:
		return appendText(out, v.String())
	case kind == reflect.Func:
		if !v.IsNil() && closureName.MatchString(runtime.FuncForPC(v.Pointer()).Name()) {
			panic(cannotRead("the variables of the closure", where))
		}
		return strconv.AppendUint(out, uint64(v.Pointer()), 10)
	case (kind == reflect.Pointer || kind == reflect.Interface) && v.IsNil():
		return append(out, "null"...)
	case kind == reflect.Pointer:
		return d.dumpPointer(out, v, where)
	case kind == reflect.Interface:
		out = append(appendText(append(out, '['), v.Elem().Type().String()), ',')
		return append(d.dump(out, v.Elem(), where), ']')
	case kind == reflect.Slice && v.Type().Elem().Kind() == reflect.Uint8:
		return appendText(out, string(v.Bytes()))
	case kind == reflect.Slice || kind == reflect.Array:
		out = append(out, '[')
		for i := range v.Len() {
			out = append(d.dump(out, v.Index(i), where), ',')
		}
		return closed(out, ']')
	case kind == reflect.Map:
		return d.dumpMap(out, v, where)
	case kind == reflect.Struct && d.essence[v.Type().Name()] != nil:
		return d.dump(out, reflect.ValueOf(d.essence[v.Type().Name()](v)), where)
	case kind == reflect.Struct:
		out = append(out, '{')
		for _, f := range d.fieldsOf(v.Type()) {
			value := v.Field(f.position)
			if f.onlyCode {
				value = reflect.ValueOf(value.Pointer())
			}
			out = append(d.dump(append(out, f.label...), value, f.label), ',')
		}
		return closed(out, '}')
	}
	panic(cannotRead("the "+v.Type().String(), where))
}

func (d *dumper) dumpPointer(out []byte, v reflect.Value, where string) []byte {
	p := pointer{v.Pointer(), v.Type()}
	if depth := slices.Index(d.enclosing, p); depth >= 0 {
		return appendText(out, "the enclosing object "+strconv.Itoa(depth))
	}
	d.enclosing = append(d.enclosing, p)
	out = d.dump(out, v.Elem(), where)
	d.enclosing = d.enclosing[:len(d.enclosing)-1]
	return out
}

func (d *dumper) dumpMap(out []byte, v reflect.Value, where string) []byte {
	var pairs [][]byte
	for pair := v.MapRange(); pair.Next(); {
		start := len(out)
		out = append(d.dump(append(out, '['), pair.Key(), where), ',')
		out = append(d.dump(out, pair.Value(), where), ']')
		pairs, out = append(pairs, slices.Clone(out[start:])), out[:start]
	}
	slices.SortFunc(pairs, bytes.Compare)
	out = append(out, '[')
	for _, pair := range pairs {
		out = append(append(out, pair...), ',')
	}
	return closed(out, ']')
}

// fieldsOf returns the fields of a struct that belong to the state. Locks are free between two steps, and a
// generated protobuf message has two caches.
func (d *dumper) fieldsOf(t reflect.Type) []field {
	fields, isKnown := d.fields[t]
	if !isKnown {
		owner, _, _ := strings.Cut(t.Name(), "[")
		isProtobuf := t.NumField() > 0 && t.Field(0).Type.String() == "impl.MessageState"
		for i := range t.NumField() {
			f := t.Field(i)
			isLock := f.Type.PkgPath() == "sync" && strings.HasSuffix(f.Type.Name(), "Mutex")
			isHost := strings.HasPrefix(f.Type.String(), "*kit.Host[")
			isCache := isProtobuf && (f.Name == "state" || f.Name == "sizeCache")
			name := owner + "." + f.Name
			isIgnored := slices.Contains(d.ignoredFields, name)
			if !isLock && !isHost && !isCache && (!isIgnored || f.Type.Kind() == reflect.Func) {
				fields = append(fields, field{i, strconv.Quote(name) + ":", isIgnored})
			}
		}
		d.fields[t] = fields
	}
	return fields
}

// closed ends a list or an object, without the comma after its last item.
func closed(out []byte, bracket byte) []byte {
	return append(bytes.TrimSuffix(out, []byte{','}), bracket)
}

// appendText appends plain text as it is, and any other in hexadecimal.
func appendText(out []byte, text string) []byte {
	out = append(out, '"')
	if strings.ContainsFunc(text, func(c rune) bool { return c < ' ' || c > '~' || c == '"' || c == '\\' || c == '#' }) {
		return append(hex.AppendEncode(append(out, '#'), []byte(text)), '"')
	}
	return append(append(out, text...), '"')
}
