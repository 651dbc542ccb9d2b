"""Turns a quorum rule into a Z3 formula in n, the number of servers. Read `symbolic_int` first.

- `rule_functions` follows a rule that is given as a Python function.
- `symbolic_int` has the arithmetic of Z3 terms, with Python's rounding. A rule that is given as text returns its
  formula when it is called with such a term.
"""
