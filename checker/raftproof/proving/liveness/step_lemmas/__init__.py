"""The step lemmas, which state what a single step must do for the cluster to be live. Read `base` first.

`step_proofs` proves that the code satisfies each step lemma, and the argument knows nothing else about the code. The
step lemmas are sufficient but not necessary, so rules that break a step lemma may be live for another reason.

A step lemma takes one of three kinds of argument: a step; a step together with a sent message and its receiver; or a
state. Any further parameters are arbitrary numbers. Reports describe each step lemma by its docstring.
"""

from raftproof.proving.liveness.step_lemmas.base import *  # noqa: F403
from raftproof.proving.liveness.step_lemmas.elections import *  # noqa: F403
from raftproof.proving.liveness.step_lemmas.numbers import *  # noqa: F403
from raftproof.proving.liveness.step_lemmas.replication import *  # noqa: F403
from raftproof.proving.liveness.step_lemmas.requests import *  # noqa: F403
