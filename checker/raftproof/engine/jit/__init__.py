"""Just-in-time compilation of kernels: the loops over arrays in the modules `*kernels.py`.

`kernel` has the decorators. `tiering` decides when a search switches from plain Python to machine code. `compiler` is
the only module that imports numba, and `cache` keeps its results on disk.
"""
