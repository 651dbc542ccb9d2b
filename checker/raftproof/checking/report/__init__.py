"""Present results and behaviours, both for people and for other programs.

`narration` describes a behaviour in English, and `drawing` draws it. The other modules render the narration and the
drawing: `steps_text` for the terminal and Mermaid, `document` as JSON and ITF, `svg` as a picture, `web` as a page.
`text` formats the verdict of a check, `proofs` the reports of proofs, and `junit` writes JUnit XML. `graph` builds
state graphs, and `graph_files` exports them. `raftproof.cli` composes the report of each command from these.
"""

from typing import TYPE_CHECKING

from raftproof.common.imports import lazy_exports

if TYPE_CHECKING:
    from raftproof.checking.report.api import assert_holds, describe
    from raftproof.checking.report.document import SCHEMA, itf_document, result_document
    from raftproof.checking.report.graph import StateGraph, state_graph
    from raftproof.checking.report.graph_files import dot, graphml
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

__getattr__ = lazy_exports(__name__, __all__, ("labels", "text", "api", "document", "graph_files", "graph"))
