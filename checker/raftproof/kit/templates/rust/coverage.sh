#!/bin/sh
# Judge the adapter, and list the library's code that never ran. Arguments go to raftproof.
# Needs `rustup component add llvm-tools`, and c++filt from binutils.
set -e
library=src # LIBRARY: the directory of its sources, such as $(echo ~/.cargo/registry/src/*/raft-0.7.0/src)

data=target/coverage/data
export LLVM_PROFILE_FILE="$PWD/$data/%m.profraw"
RUSTFLAGS="$RUSTFLAGS -C instrument-coverage" cargo build --target-dir target/coverage
rm -rf $data # what build scripts and earlier runs have recorded

llvm="$(rustc --print target-libdir)/../bin"
adapter=target/coverage/debug/adapter
exec raftproof judge adapter $adapter "$@" --lcov "
    '$llvm/llvm-profdata' merge $data/*.profraw -o $data/merged &&
    '$llvm/llvm-cov' export --format lcov --instr-profile $data/merged $adapter '$library' | c++filt --no-verbose"
