"""The reports of a list of findings: `text` for the terminal, `page` as one HTML file, `documents` for programs.

`facts` has the sentences that they share.
"""
