"""Turns a quorum rule into a Z3 formula in n, the number of servers. Read `rule_text` first.

- `rule_text` reads a rule that is given as text, after `rule_fractions` has rewritten its fractions as integers.
- `rule_functions` follows a rule that is given as a Python function.
- `symbolic_int` has the arithmetic of Z3 terms, with Python's rounding.
"""
