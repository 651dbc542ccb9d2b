"""A deterministic runtime for Go: one seed decides everything in a run, and time is virtual. It knows nothing of Raft.

It is Go's own runtime with a few changed lines, which `go build -overlay` substitutes. No installed file changes.

- `toolchain`: the supported releases of Go.
- `patches`: the changed lines. They call the functions in go/runtime.
- `overlay`: builds a program. It can import go/deterministic, the interface of the runtime.
- `process`: runs such a program.
"""
