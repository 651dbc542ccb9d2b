"""A deterministic runtime for Go: one seed decides everything in a run, and time is virtual.

It is Go's own runtime with a few changed lines, which `go build -overlay` substitutes, so no installed file changes.
The runtime can pause a goroutine at each scheduling point: an operation on a lock or a channel, or a sleep. Nothing
here is specific to Raft. Read `patches` first.

- `toolchain`: the supported releases of Go.
- `patches`: the changed lines, which call the functions in go/runtime.
- `overlay`: builds a program, which can import go/deterministic to control the runtime.
- `process`: runs such a program.
"""
