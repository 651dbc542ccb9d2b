"""The entry point for `python -m raftserver`."""

import sys
from contextlib import suppress

with suppress(ModuleNotFoundError):  # `main` says what to install
    from raftproof.common.safe_imports import drop_current_folder

    drop_current_folder()

from raftserver.cli.main import main

sys.exit(main())
