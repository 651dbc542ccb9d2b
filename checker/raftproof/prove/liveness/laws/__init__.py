"""What one step must do for liveness. `steps` proves each law of the code; the argument knows nothing else of it.

The laws are sufficient, not necessary: rules that break one may be live for another reason.

A law gets a step; or a step, a message that it sends, and the receiver; or a state. Further parameters are any numbers.
Its docstring is its text in reports.
"""

from raftproof.prove.liveness.laws.base import *  # noqa: F403
from raftproof.prove.liveness.laws.elections import *  # noqa: F403
from raftproof.prove.liveness.laws.numbers import *  # noqa: F403
from raftproof.prove.liveness.laws.replication import *  # noqa: F403
from raftproof.prove.liveness.laws.requests import *  # noqa: F403
