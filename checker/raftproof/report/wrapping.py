"""The former home of `raftproof.wrapping`."""

from raftproof.wrapping import MAX_COLUMNS, abridged, terminal_columns, text_columns, wrapped, wrapped_list

__all__ = ["MAX_COLUMNS", "abridged", "terminal_columns", "text_columns", "wrapped", "wrapped_list"]
