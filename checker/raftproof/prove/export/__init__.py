"""Export of the specification as text, Markdown or a TLA+ module."""

from raftproof.prove.export.markdown import specification_text
from raftproof.prove.export.notation import formula_text
from raftproof.prove.export.tla import TlcModel, tla_config, tla_module

__all__ = ["TlcModel", "formula_text", "specification_text", "tla_config", "tla_module"]
