"""The reports of a list of findings: `text` for the terminal, `page` as one HTML file, `documents` for programs.

They show a `content.FindingsReport`. `adapters`, `threads` and `course` make one from the judgements of these judges.
`unseen` adds the inputs and the code that an adapter's suite did not reach.
"""
