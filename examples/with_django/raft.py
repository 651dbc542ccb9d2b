"""The node of this process. Importing this module starts nothing, so views and management commands can import it."""

import atexit

from django.conf import settings

from examples.replicated_sqlite import Database
from raftserver.node import BlockingNode

node: BlockingNode[Database]
"""Set by `start`. Write `raft.node` inside a view, rather than importing this name."""


def start() -> None:
    global node
    node = BlockingNode.start(Database, settings.RAFT_NODE, settings.RAFT_PEERS, f"{settings.RAFT_NODE}.data")
    atexit.register(node.stop)
