"""The laws (step lemmas), which state what a single step must do for the cluster to be live.

`steps` proves that the code satisfies each law, and the argument knows nothing else about the code. The laws are
sufficient but not necessary, so rules that break a law may be live for another reason.

A law takes one of three kinds of argument: a step; a step together with a sent message and its receiver; or a state.
Any further parameters are arbitrary numbers. Reports describe each law by its docstring.
"""

from raftproof.proving.liveness.laws.base import *  # noqa: F403
from raftproof.proving.liveness.laws.elections import *  # noqa: F403
from raftproof.proving.liveness.laws.numbers import *  # noqa: F403
from raftproof.proving.liveness.laws.replication import *  # noqa: F403
from raftproof.proving.liveness.laws.requests import *  # noqa: F403
