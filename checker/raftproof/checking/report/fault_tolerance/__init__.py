"""The two reports of `raftproof fault-tolerance`.

Read `failure_table` first: it shows how many servers may fail. `lasting_fault` says whether writes resume under one
given fault, and `topology` draws that fault.
"""
