"""Looks for mistakes in a model that would make a verdict wrong or worthless.

`determinism` and `variables`: results that depend on more than the arguments. `orbits`: a wrong `permute`. `unused`:
inputs and messages without any effect. `growth`: a network that grows without bound.
"""
