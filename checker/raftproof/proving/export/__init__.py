"""Exports the specification as text, Markdown or a TLA+ module.

Read `contents` first, which collects what a document contains. `markdown` and `tla` lay it out, and `notation` and
`tla_notation` print the formulas.
"""

from raftproof.proving.export.markdown import specification_text
from raftproof.proving.export.notation import formula_text
from raftproof.proving.export.tla import TlcModel, tla_config, tla_module

__all__ = ["TlcModel", "formula_text", "specification_text", "tla_config", "tla_module"]
