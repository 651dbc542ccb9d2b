"""The interface through which `raftserver` uses the tools, beside the public API in `raftproof` itself.

The server imports no other module of the tools, except the pytest plugin. The names here are not public: both
distributions have one version, and change together.

    commands        the framework of the command line
    files           the files and directories that the user names
    interpreters    starting Python without importing from the current folder
    reports         results and their text
    judges          the judges for the recordings of a torture run
    checker         what servers and torture share with the model checker: designs, mutants, workers and lasting faults
    user_tests      what a test of the user's own code needs

This file imports nothing, and only `judges` and `checker` may load numpy or Z3, because a server must start quickly.
"""
