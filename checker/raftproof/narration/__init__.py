"""Describes a behaviour as a `Narration`, from which the text, JSON, ITF, SVG and web page are all rendered.

- `records`: the data of a narration.
- `behaviour`: the input: steps with their states, and which step sent each message.
- `narrator`: narrates any model, by the structure of its values.
- `raft`: narrates the Raft model. It adds `sentences`, the `evidence` of a violation, and its cause.
- `recordings`: narrates the traces of other implementations, with the same `sentences`.
- `schedules`, `threads`: narrate the findings of `judge adapter` and `judge threads`.

This module does not import the Raft-specific modules, because they load the specification, which user-defined models do
not need.
"""
