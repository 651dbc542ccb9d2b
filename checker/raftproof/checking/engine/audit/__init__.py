"""Looks for mistakes in a model that would make a verdict wrong or worthless. Read `determinism` first.

- `determinism`: a function of the model returns different results for the same arguments.
- `hidden_state`: the model keeps data in Python variables instead of its states.
- `predicates`: a property tests for a class or a name that can never occur.
- `symmetry_check`: the processes are not as interchangeable as `System.permute` declares.
- `unused_inputs`: some inputs or messages never have an effect.
- `network_growth`: the number of messages in flight grows without bound.
"""
