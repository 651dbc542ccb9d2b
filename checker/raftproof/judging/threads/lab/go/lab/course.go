package lab

import (
	"fmt"
	"os"
	"strconv"
	"testing"
	"time"

	"raftproof/deterministic"
)

const (
	longestTest   = 10 * time.Minute // as in `go test`; the course allows two
	maxTestPoints = 20_000_000
)

// RunCourseTest runs one of the course's own tests, with the course's network, in virtual time. ../../course_tests.py names
// the test and the seed, and reads the last line.
func RunCourseTest(t *testing.T, tests map[string]func(*testing.T)) {
	seed, _ := strconv.ParseUint(os.Getenv("RAFTPROOF_SEED"), 10, 64)
	deterministic.MaxCPUSeconds = 150 // the churn tests keep a real core busy, too
	deterministic.Run(seed, func() {
		began, ended := time.Now(), make(chan struct{})
		finish := func(outcome string) {
			const line = "\x1e{\"outcome\": %q, \"time\": %d, \"work\": %d}\n"
			deterministic.Print(fmt.Appendf(nil, line, outcome, time.Since(began).Microseconds(), deterministic.Points()))
			deterministic.Exit()
		}
		deterministic.OnPoint(func(context *deterministic.Context) {
			if deterministic.Points() > maxTestPoints {
				finish("limit")
			}
			if process, isProcess := context.Value.(interface{ StopIfKilled() }); isProcess {
				process.StopIfKilled()
			}
		})
		go func() {
			defer close(ended) // t.Fatal ends the goroutine
			deterministic.Enter(&deterministic.Context{})
			tests[os.Getenv("RAFTPROOF_TEST")](t)
		}()
		outcome := "passes"
		select {
		case <-ended:
		case <-time.After(longestTest):
			outcome = "hangs"
		}
		if t.Failed() {
			outcome = "fails"
		}
		finish(outcome)
	})
}
