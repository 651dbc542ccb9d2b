"""What the reports of all commands share.

Read `model` first: it defines a report's sections, paragraphs and rows. `wrapping` and `tables` fit text to the
terminal. `json_text`, `junit` and `markdown_text` handle the other formats.
"""
