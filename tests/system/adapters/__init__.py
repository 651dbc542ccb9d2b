"""Tests of the adapters in examples/libraries/, and of the findings in docs/findings. `make test-external` runs them.

A test with `judged=False` confirms a bug without our judge: it looks only at the states and logs of the library.
"""
