"""A server process for torture: like `raftserver serve`, or a broken variant.

python -m raftserver.torture.processes.server [mutant=NAME] OPTION=VALUE...
"""

import sys
from collections.abc import Sequence

from raftserver.etcd.server import process
from raftserver.etcd.server.config.options import configuration_of, options_of
from raftserver.node.driver.driver import Driver


def main(arguments: Sequence[str]) -> int:
    options = dict(argument.split("=", 1) for argument in arguments)
    mutant = options.pop("mutant", None)
    Driver.stops_at_contradictions = True
    build = process.Build()
    configuration = configuration_of(options_of(options, "options"))
    design = configuration.design
    if rules := configuration.options.rules:
        from raftproof.server_support.checker import design_of  # loads the checkers, which is slow

        design = design_of(rules)
    if mutant:
        from raftserver.torture.mutants import mutant_named

        build = mutant_named(mutant).build
        design = mutant_named(mutant).planted_in(design)
    return process.run(configuration._replace(design=design), build)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
