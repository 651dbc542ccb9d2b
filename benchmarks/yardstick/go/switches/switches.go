// Package switches is compiled into a mutated library, and decides at run time which mutants are on.
//
// The environment variable MUTANTS lists the ids of the mutants that are on, separated by spaces. If MUTANT_MARKS names
// a file, the byte at a mutant's id is set whenever the mutant acts, or would act if it were on. A mutant acts when it
// changes a value or skips a statement.
package switches

import (
	"cmp"
	"fmt"
	"os"
	"runtime/debug"
	"strconv"
	"strings"
	"syscall"
)

// maxIterations limits the loops of one function call. A test cluster has a few servers and short logs, so only an
// endless loop gets this far. Unlike a timeout, the limit is reproducible, and ends the loop before memory runs out.
const maxIterations = 100_000

// maxStackBytes ends an endless recursion much sooner than Go's default of a gigabyte.
const maxStackBytes = 32 << 20

var (
	isOn  = readSwitches()
	marks = mapMarks()
)

func init() { debug.SetMaxStack(maxStackBytes) }

func readSwitches() (isOn []bool) {
	for _, word := range strings.Fields(os.Getenv("MUTANTS")) {
		id, err := strconv.Atoi(word)
		must(err)
		for len(isOn) <= id {
			isOn = append(isOn, false)
		}
		isOn[id] = true
	}
	return isOn
}

func mapMarks() []byte {
	name := os.Getenv("MUTANT_MARKS")
	if name == "" {
		return nil
	}
	file, err := os.OpenFile(name, os.O_RDWR, 0)
	must(err)
	defer file.Close()
	info, err := file.Stat()
	must(err)
	shared, err := syscall.Mmap(int(file.Fd()), 0, int(info.Size()), syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_SHARED)
	must(err)
	return shared
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}

// Acts records that a mutant would change something now, and reports whether the mutant is on.
func Acts(id int) bool {
	if marks != nil {
		marks[id] = 1
	}
	return id < len(isOn) && isOn[id]
}

// Iterate counts one iteration of a loop. It exits instead of panicking, because an adapter would recover from a panic
// and enter the same loop again with the next request.
func Iterate(iterations *int) {
	*iterations++
	if *iterations > maxIterations {
		fmt.Fprintln(os.Stderr, "endless loop")
		os.Exit(3)
	}
}

// Replace returns the value, or the replacement if the mutant is on.
func Replace[T comparable](id int, replacement, value T) T {
	if value != replacement && Acts(id) {
		return replacement
	}
	return value
}

// Zero returns the value, or the zero value of its type if the mutant is on.
func Zero[T any](id int, value T) (zero T) {
	if Acts(id) {
		return zero
	}
	return value
}

// The mutant of a comparison gives the opposite answer for equal operands.

func Less[T cmp.Ordered](id int, a, b T) bool           { return a < b || a == b && Acts(id) }
func Greater[T cmp.Ordered](id int, a, b T) bool        { return a > b || a == b && Acts(id) }
func LessOrEqual[T cmp.Ordered](id int, a, b T) bool    { return a < b || a == b && !Acts(id) }
func GreaterOrEqual[T cmp.Ordered](id int, a, b T) bool { return a > b || a == b && !Acts(id) }

type integer interface {
	~int | ~int8 | ~int16 | ~int32 | ~int64 | ~uint | ~uint8 | ~uint16 | ~uint32 | ~uint64
}

// The mutant of a sum or a difference ignores the second operand.

func Plus[T integer](id int, a, b T) T  { return Replace(id, a, a+b) }
func Minus[T integer](id int, a, b T) T { return Replace(id, a, a-b) }

// A minimum or a maximum has two mutants: id always takes the first argument, and id+1 always takes the second.

func Min[T cmp.Ordered](id int, a, b T) T { return Replace(id+1, b, Replace(id, a, min(a, b))) }
func Max[T cmp.Ordered](id int, a, b T) T { return Replace(id+1, b, Replace(id, a, max(a, b))) }
