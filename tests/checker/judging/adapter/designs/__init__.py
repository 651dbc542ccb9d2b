"""Correct variants of the Python templates: the counterpart of the mutants, which guards against false alarms.

`catalogue` lists each design with a safety bug and a liveness bug to plant in it. To add a design, subclass a library
of `templates`, and add a line to the catalogue.
"""
