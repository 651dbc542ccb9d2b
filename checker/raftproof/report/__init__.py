"""Results and counterexamples as text, JSON, ITF, Mermaid diagrams and graphs."""

from raftproof.report.document import SCHEMA, itf_document, result_document
from raftproof.report.graph import dot, graphml, labelled_graph
from raftproof.report.labels import Labels, PlainLabels
from raftproof.report.text import assert_holds, counterexample_text, describe, event_lines, mermaid, result_text

__all__ = [
    "SCHEMA",
    "Labels",
    "PlainLabels",
    "assert_holds",
    "counterexample_text",
    "describe",
    "dot",
    "event_lines",
    "graphml",
    "itf_document",
    "labelled_graph",
    "mermaid",
    "result_document",
    "result_text",
]
