"""Render a list of findings: `text` for the terminal, `page` as one HTML file, and `documents` for programs.

All three render a `content.FindingsReport`, which `adapters`, `threads` and `course` build from the result of the
corresponding judge. `unseen` adds the inputs and the code that an adapter's suite did not reach.
`judgements` renders the shorter report about a history or a trace.
"""
