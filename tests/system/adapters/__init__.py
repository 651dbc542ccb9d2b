"""Tests of the adapters in adapters/, and of the findings in docs/findings. `make test` leaves them out.

A test with `judged=False` confirms a bug without our judge: it looks only at the states and logs of the library.
"""
