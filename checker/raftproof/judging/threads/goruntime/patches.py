"""The patches that make Go's standard library deterministic, by adding calls to go/runtime/deterministic.go.txt.

No patch adds a line before existing code, so tracebacks keep the line numbers of the release.
"""

import re
from typing import NamedTuple

from raftproof.judging.threads.goruntime.toolchain import ADVICE, Toolchain, ToolchainError


class Patch(NamedTuple):
    """A replacement in a file below GOROOT/src. The regular expression must match exactly once."""

    file: str
    pattern: str
    replacement: str


def at_start(file: str, function: str, statement: str) -> Patch:
    """Return a patch that inserts `statement` at the start of a Go function.

    `function` is the function's name, preceded by the receiver if it is a method.
    """
    return Patch(file, rf"(?m)^func {re.escape(function)}\(.*\{{$", rf"\g<0> {statement};")


def after(file: str, code: str, addition: str) -> Patch:
    return Patch(file, re.escape(code), rf"\g<0>{addition}")


def instead(file: str, code: str, replacement: str) -> Patch:
    return Patch(file, re.escape(code), replacement)


CONTEXTS = (
    Patch("runtime/runtime2.go", r"coroarg .*\n\tbubble +\*synctestBubble", r"\g<0>; deterministic deterministicG"),
    after("runtime/proc.go", "newg.bubble = callergp.bubble", "; deterministicInherit(newg, callergp)"),
    at_start("time/sleep.go", "AfterFunc", "f = inCurrentContext(f)"),
    at_start("runtime/chan.go", "send", "deterministicNoteSender(getg(), sg.g)"),
    at_start("runtime/chan.go", "recv", "deterministicNoteSender(sg.g, getg())"),
)

SEEDED_CHOICES = (
    # The order of goroutines, of the cases of a select, and of timers that expire together
    instead("runtime/proc.go", "if randomizeScheduler && next &&", r"next = deterministicRunsNext(gp, next); \g<0>"),
    instead("runtime/select.go", "cheaprandn(", "deterministicChoice("),
    instead("runtime/time.go", "t.rand = cheaprand()", "t.rand = deterministicChoice(1 << 31)"),
    # A select starts its timers in the order of its channels, which must not depend on their addresses.
    after("runtime/chan.go", "\tbubble   *synctestBubble", "; serial uintptr"),
    after("runtime/chan.go", "c.dataqsiz = uint(size)", "; c.serial = deterministicChannels.Add(1)"),
    at_start("runtime/select.go", "(c *hchan) sortkey", "if true { return c.serial }"),
    # The order of maps
    instead("runtime/rand.go", "globalRand.state.Init(*seed)", "globalRand.state.Init([32]byte{})"),
    at_start(
        "runtime/rand.go", "rand", "if gp := getg(); gp.bubble != nil || gp.goid == 1 { return deterministicMaps }"
    ),
    # The program's own random numbers
    instead("math/rand/rand.go", "runtime_rand runtime.rand", "runtime_rand runtime.DeterministicUint64"),
    instead("math/rand/v2/rand.go", "runtime_rand runtime.rand", "runtime_rand runtime.DeterministicUint64"),
    instead("os/tempfile.go", "runtime_rand runtime.rand", "runtime_rand runtime.DeterministicUint64"),
    at_start("crypto/internal/sysrand/rand.go", "Read", "if true { readSeeded(b); return }"),
)

VIRTUAL_TIME = (
    # Real time decides nothing: no preemption, one thread, and garbage collections only while all goroutines wait.
    at_start("runtime/proc.go", "retake", "if true { return 0 }"),
    instead("runtime/proc.go", "pp.schedtick%61 == 0", "false"),
    at_start("runtime/debug.go", "GOMAXPROCS", "if true { return 1 }"),
    at_start("runtime/sema.go", "internal_sync_nanotime", "if b := getg().bubble; b != nil { return b.now }"),
    after("runtime/synctest.go", "\tfor {\n\t\tunlock(&bubble.mu)", "; deterministicIdle(bubble)"),
    at_start("runtime/proc.go", "gopark", "getg().deterministic.spins = 0"),
    at_start("runtime/time.go", "time_runtimeNow", "if true { return deterministicNow() }"),
)

POINTS = (
    at_start("sync/mutex.go", "(m *Mutex) Lock", "beforeLock(m); defer afterLock(m)"),
    at_start("sync/mutex.go", "(m *Mutex) Unlock", "defer afterUnlock(m)"),
    instead("sync/mutex.go", "return m.mu.TryLock()", "return afterTryLock(m, m.mu.TryLock())"),
    at_start("sync/rwmutex.go", "(rw *RWMutex) RLock", "beforeLock(nil); defer afterLock(nil)"),
    at_start("sync/rwmutex.go", "(rw *RWMutex) RUnlock", "defer afterUnlock(nil)"),
    at_start("runtime/chan.go", "chansend1", "DeterministicPoint()"),
    at_start("runtime/chan.go", "selectnbsend", "DeterministicPoint()"),
    at_start("runtime/chan.go", "selectnbrecv", "DeterministicPoint()"),
    at_start("runtime/chan.go", "chanrecv1", "defer DeterministicPoint()"),
    at_start("runtime/chan.go", "chanrecv2", "defer DeterministicPoint()"),
    at_start("runtime/select.go", "selectgo", "defer DeterministicPoint()"),
    at_start("runtime/time.go", "timeSleep", "deterministicSleep(ns) }; func exactSleep(ns int64) {"),
    at_start("runtime/proc.go", "Gosched", "DeterministicPoint()"),
    # The end of a system call may not have a point.
    Patch("runtime/proc.go", r"(!schedEnabled\(gp\) \{\n.*\n\s*)Gosched\(\)", r"\1mcall(gosched_m)"),
)

FAILURES = (
    instead("runtime/panic.go", "\tpreprintpanics(&p)", r"deterministicFailure(); \g<0>"),
    at_start("runtime/panic.go", "sync_fatal", "deterministicFailure()"),
    at_start("runtime/panic.go", "internal_sync_fatal", "deterministicFailure()"),
    at_start("runtime/proc.go", "os_beforeExit", "deterministicFailure()"),
)

PATCHES = (*CONTEXTS, *SEEDED_CHOICES, *VIRTUAL_TIME, *POINTS, *FAILURES)


def patched_files(toolchain: Toolchain) -> dict[str, str]:
    """Return the new text of each changed file, by its path below GOROOT/src.

    Raises ToolchainError if a patch does not fit: a runtime with some of the patches would only seem deterministic.
    """
    texts: dict[str, str] = {}
    for file, pattern, replacement in PATCHES:
        path = toolchain.root / "src" / file
        text = texts.get(file) or (path.read_text(encoding="utf-8") if path.is_file() else "")
        texts[file], count = re.subn(pattern, replacement, text)
        if count != 1:
            found = f"{path} of {toolchain.release} has {count} matches of a patch, expected one: {pattern!r}"
            raise ToolchainError(f"{found}; {ADVICE}")
    return texts
