#!/bin/sh
# Judge the adapter, and list the library's code that never ran. Arguments go to raftproof. npx downloads c8.
set -e
library='*.js' # LIBRARY: a pattern for its files, such as 'node_modules/liferaft/*.js'

rm -rf coverage-data
exec raftproof judge adapter "env NODE_V8_COVERAGE=coverage-data node adapter.js" "$@" --lcov "
    npx --yes c8@12 report --temp-directory coverage-data --reporter text-lcov \
        --all --include '$library' --exclude-node-modules=false"
