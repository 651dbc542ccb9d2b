"""Find out whether the extra `all` is installed, which the command and the pytest fixture need."""

from importlib.util import find_spec

MODULES = ("raftproof", "cryptography", "google.protobuf", "h11", "hpack", "sortedcontainers", "wsproto", "yaml")
"""The modules that the extra `all` installs."""

MISSING_EXTRA = "needs the extra 'all': in your clone of raftproof, run pip install './server[all]'"


def has_extra() -> bool:
    try:
        return all(map(find_spec, MODULES))
    except ModuleNotFoundError:  # the package that would contain a module is missing
        return False
