"""Textbook mistakes, planted in the C template, as a test of the judge.

- `catalogue`: the mistakes.
- `planting`: builds an adapter with one of them.

`python -m benchmarks.textbook` measures how often the quick job rejects each mistake.
"""
