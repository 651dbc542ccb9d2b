"""What a test of the user's own code needs: errors for invalid arguments, shrinking, and its own event loop."""

from raftproof.common.argument_checks import checks_arguments, shown
from raftproof.common.delta_debugging import shrink
from raftproof.common.event_loops import replacing_running_loop

__all__ = ["checks_arguments", "replacing_running_loop", "shown", "shrink"]
