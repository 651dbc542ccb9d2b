"""`python -m examples.libraries`: see cli.py."""

import sys
from importlib.util import find_spec

if find_spec("raftproof") is None:
    print(
        "libraries: raftproof is not installed: run `make install`, then `source .venv/bin/activate`", file=sys.stderr
    )
    sys.exit(2)

from examples.libraries.cli import main

sys.exit(main(sys.argv[1:]))
