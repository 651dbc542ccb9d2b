"""Puts a behaviour into words, once. Text, JSON, ITF, SVG and the web page are renderings of the resulting `Narration`.

- `records`: the data of a narration.
- `behaviour`: the input: steps with their states, and which step sent each message.
- `narrator`: narrates any model, by the structure of its values.
- `raft`: narrates the Raft model. It adds `sentences`, the `evidence` of a violation, and its cause.
- `recordings`: narrates the traces of other implementations, with the same `sentences`.

This module does not import the parts that know Raft: they load the specification, which own models do not need.
"""
