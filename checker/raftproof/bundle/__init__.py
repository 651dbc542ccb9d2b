"""The parts of the repository that an installed raftproof carries, so that its users need no clone.

- `sources`: where the documentation, the kits and the templates are, in a clone and in a wheel.
- `projects`: writes a new adapter project from a template and a kit.
"""
