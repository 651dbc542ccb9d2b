"""A server process for torture: like `raftproof serve`, or a broken variant.

python -m raftcheck.torture.server [mutant=NAME] OPTION=VALUE...
"""

import sys
from collections.abc import Sequence

from raftimpl.running import server
from raftimpl.running.configuration import configuration_of, options_of
from raftimpl.running.node import Node


def main(arguments: Sequence[str]) -> int:
    options = dict(argument.split("=", 1) for argument in arguments)
    mutant = options.pop("mutant", None)
    Node.stops_at_contradictions = True
    build = server.Build()
    if mutant:
        from raftcheck.torture.mutants import mutant_named  # loads the checkers, which is slow

        build = mutant_named(mutant).build
    return server.run(configuration_of(options_of(options, "options")), build)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
