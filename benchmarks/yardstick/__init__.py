"""Measure `judge adapter` with a random sample of mechanical mutants of a Go library.

`schemata` builds one program that contains all mutants, `recording` records the judge's runs on the unmutated library,
`trials` tests the mutants, and `results` stores and reports the outcome. `__main__` describes the command.
"""
