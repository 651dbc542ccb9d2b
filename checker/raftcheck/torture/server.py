"""A server process for torture: like `raftproof serve`, or a broken variant.

python -m raftcheck.torture.server [mutant=NAME] OPTION=VALUE...
"""

import sys
from collections.abc import Sequence

from raftimpl.running import server
from raftimpl.running.configuration import ServerConfiguration, configuration_of, options_of
from raftimpl.running.folder import Folder
from raftimpl.running.node import Node
from raftimpl.running.recorder import Recorder
from raftimpl.running.transport import TcpTransport


def main(arguments: Sequence[str]) -> int:
    options = dict(argument.split("=", 1) for argument in arguments)
    mutant = options.pop("mutant", None)
    Node.stops_at_contradictions = True
    if mutant:
        use_mutant(mutant)
    return server.run(configuration_of(options_of(options, "options")))


def use_mutant(name: str) -> None:
    """Use the node and the rules of a mutant, but a real folder: broken virtual disks are not possible here."""
    from raftcheck.torture.mutants import mutant_named  # loads the checkers, which is slow

    build = mutant_named(name).build

    def node_for(
        configuration: ServerConfiguration, folder: Folder, transport: TcpTransport, recorder: Recorder | None
    ) -> Node:
        founders, pre_vote = configuration.members.founders, configuration.options.pre_vote
        cluster = build.variant(founders, server.MAX_APPEND_ENTRIES, pre_vote=pre_vote)
        me, timing, limits = configuration.me.number, configuration.timing, configuration.limits
        return build.node(cluster, me, folder, transport, timing, limits, None, recorder, None)

    setattr(server, "node_for", node_for)  # noqa: B010


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
