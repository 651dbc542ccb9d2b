package kit

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
)

const maxFrames = 30

// A frame is a line of a traceback.
type frame struct {
	File      string `json:"file"`
	Line      int    `json:"line"`
	Function  string `json:"function"`
	Code      string `json:"code,omitempty"`
	InAdapter bool   `json:"in_adapter"`
}

// reportPanic turns a panic of the library into a response. It must be deferred.
func reportPanic(result *response) {
	if failure := recover(); failure != nil {
		*result = response{Error: fmt.Sprint(failure), Traceback: traceback()}
	}
}

// traceback returns the calls that have led to the present panic, the outermost first, without the kit and the runtime.
func traceback() (found []frame) {
	_, kitFile, _, _ := runtime.Caller(0)
	counters := make([]uintptr, 2*maxFrames)
	frames := runtime.CallersFrames(counters[:runtime.Callers(0, counters)])
	for more := true; more && len(found) < maxFrames; {
		var call runtime.Frame
		call, more = frames.Next()
		isRuntime := strings.HasPrefix(call.Function, "runtime.") || strings.HasPrefix(call.Function, "log.")
		if isRuntime || filepath.Dir(call.File) == filepath.Dir(kitFile) || call.Function == "main.main" {
			continue
		}
		// A file of the main package is a part of the adapter, unless it is known not to use the kit.
		source := sourceOf(call.File)
		inAdapter := strings.HasPrefix(call.Function, "main.") && (source == nil || slices.ContainsFunc(source, importsKit))
		code := ""
		if 0 < call.Line && call.Line <= len(source) {
			code = strings.TrimSpace(source[call.Line-1])
		}
		found = append(found, frame{call.File, call.Line, filepath.Base(call.Function), code, inAdapter})
	}
	slices.Reverse(found)
	return found
}

func importsKit(line string) bool {
	return strings.HasSuffix(line, `kit"`)
}

var sources = map[string][]string{}

// sourceOf returns the lines of a file, or nil if the program runs without its source.
func sourceOf(file string) []string {
	if _, isKnown := sources[file]; !isKnown {
		sources[file] = nil
		if text, err := os.ReadFile(file); err == nil {
			sources[file] = strings.Split(string(text), "\n")
		}
	}
	return sources[file]
}
