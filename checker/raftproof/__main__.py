"""The entry point for `python -m raftproof`."""

import sys

from raftproof.cli.main import main

sys.exit(main())
