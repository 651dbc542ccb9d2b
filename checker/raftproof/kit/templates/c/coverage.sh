#!/bin/sh
# Judge the adapter, and list the library's code that never ran. Arguments go to raftproof. Needs `pip install gcovr`.
set -e
library=. # LIBRARY: the directory of its sources

rm -rf coverage-data
mkdir coverage-data
# LIBRARY: compile it with --coverage too. With -DKIT_GCOV, the kit saves the counters when the library crashes.
cc -std=c23 --coverage -DKIT_GCOV -o coverage-data/adapter -I kit *.c kit/*.c

# After a crash, gcov may derive negative counts, which gcovr refuses by default. With Clang, set GCOV="llvm-cov gcov".
exec raftproof judge adapter coverage-data/adapter "$@" --lcov "
    gcovr coverage-data --root '$library' --lcov - --exclude-throw-branches \
        --merge-mode-functions separate --gcov-ignore-parse-errors all"
