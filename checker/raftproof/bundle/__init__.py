"""Repository files that are bundled with an installed raftproof, so that users do not need a clone.

- `sources`: where the documentation, the kits and the templates are, in a clone and in a wheel.
- `projects`: writes a new adapter project from a template and a kit.
"""
