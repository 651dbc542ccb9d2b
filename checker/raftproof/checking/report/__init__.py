"""The reports of the model checker, for people and for other programs.

Read `text` first: it formats the verdict and the statistics of a result, which `json_and_itf` gives as JSON. `commands`
and `fault_tolerance` compose the reports of whole commands, and `api` has `describe` and `assert_holds`.

`model_narrator` and `raft_model_narrator` describe a counterexample in sentences, `counterexample_text` prints it, and
`counterexample_file` saves and replays it. `result_narration` chooses the narrator.
`graph` builds state graphs, and `graph_files` exports them.
"""

from typing import TYPE_CHECKING

from raftproof.common.safe_imports import lazy_exports

if TYPE_CHECKING:
    from raftproof.checking.report.api import assert_holds, describe
    from raftproof.checking.report.graph import StateGraph, state_graph
    from raftproof.checking.report.graph_files import dot, graphml
    from raftproof.checking.report.json_and_itf import SCHEMA, itf_document, result_document
    from raftproof.checking.report.labels import Labels, PlainLabels
    from raftproof.checking.report.text import result_text

__all__ = [
    "SCHEMA",
    "Labels",
    "PlainLabels",
    "StateGraph",
    "assert_holds",
    "describe",
    "dot",
    "graphml",
    "itf_document",
    "result_document",
    "result_text",
    "state_graph",
]

__getattr__ = lazy_exports(__name__, __all__, ("labels", "text", "api", "json_and_itf", "graph_files", "graph"))
