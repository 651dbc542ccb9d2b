"""Export of the specification as text, Markdown or a TLA+ module."""

from raftproof.proving.export.markdown import specification_text
from raftproof.proving.export.notation import formula_text
from raftproof.proving.export.tla import TlcModel, tla_config, tla_module

__all__ = ["TlcModel", "formula_text", "specification_text", "tla_config", "tla_module"]
