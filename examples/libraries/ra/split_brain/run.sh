#!/bin/sh
# Show bugs 1 and 3 of docs/findings/ra.md on real Erlang nodes, each followed by its control.
# The first run needs micromamba or conda, to install Erlang and RabbitMQ's copy of Ra into build/.
# Exit codes: 0 if every run went as described, 1 if one did not, 2 for wrong arguments, 3 if Ra cannot be installed.
set -eu

RABBITMQ_VERSION=4.2.5
ERLANG_VERSION=27

case "$*" in
    "" | 1 | 3 | "1 --control" | "3 --control") ;;
    *) echo "usage: $0 [1|3 [--control]]" >&2; exit 2 ;;
esac

sources=$(cd "$(dirname "$0")" && pwd)
prefix=$(cd "$sources/../../../.." && pwd)/build/rabbitmq-$RABBITMQ_VERSION-erlang-$ERLANG_VERSION

unavailable() {
    echo "cannot install Ra: $1" >&2
    exit 3
}

if [ ! -e "$prefix/.installed" ]; then
    conda=$(command -v micromamba || command -v conda) || unavailable "neither micromamba nor conda is in PATH"
    rm -rf "$prefix"  # an interrupted installation may have left some files
    "$conda" create --quiet --yes --prefix "$prefix" --override-channels --channel conda-forge \
        "rabbitmq-server=$RABBITMQ_VERSION" "erlang=$ERLANG_VERSION" >&2 || unavailable "$conda create failed"
    touch "$prefix/.installed"
fi

work=$(mktemp -d)
echo "The nodes' data and logs stay in $work."
cd "$work"
# The nodes inherit these variables. With this HOME, they share a new cookie and leave the user's own cookie alone.
export HOME="$work" PATH="$prefix/bin:$PATH" ERL_LIBS="$prefix/lib/rabbitmq/plugins"
# One scheduler that sleeps when it is idle is enough, and lets six runtimes share a small machine.
export ERL_FLAGS="+S 1 +sbwt none +sbwtdcpu none +sbwtdio none"
erlc -Werror "$sources"/*.erl
exec erl -noinput +Bd -run split_brain main -extra "$@"
