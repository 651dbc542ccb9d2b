"""Readers for the file formats of histories. Read `json_lines` first, which defines our own format.

To add a format:

1. Write a reader in this package. It takes the `Lines` of a file and the `ClientHistory`, yields a `ClientEvent` for
   each event, and raises `lines.error(...)` for an invalid line. `json_lines.read_json_history` is a short example.
2. Add a row to `FORMATS` in `history/catalogue.py`, with the reader and the default model.
3. Let `detection.detect_format` recognize its events. Otherwise the format needs `--format`.
4. Describe it under "Formats" in docs/reference/histories.md.
"""
