"""Marks for tests that cannot run on every operating system."""

import os
import re
import sys

import pytest

IS_UNIX = hasattr(os, "fork")
IS_LINUX = sys.platform == "linux" and os.path.exists("/proc/self")

LACKS_UNIX = re.compile(
    r"on Windows, use WSL|No module named '(fcntl|resource|termios|uvloop)'|module '(os|signal|time)' has no attribute"
)
"""On Windows, a test that ends with one of these errors is skipped. Many cannot even be imported to read a mark."""

needs_unix = pytest.mark.skipif(not IS_UNIX, reason="needs Unix")
needs_linux = pytest.mark.skipif(not IS_LINUX, reason="needs Linux and its /proc")

EXAMPLES_PYTHON = os.environ.get("EXAMPLES_PYTHON", sys.executable)
"""Runs the examples of the documents. `make release` sets it to an environment that has only the wheels."""
