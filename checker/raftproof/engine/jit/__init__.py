"""Just-in-time compilation of kernels: the loops over arrays in the modules `*kernels.py`."""
