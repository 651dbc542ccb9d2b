"""The entry point for `python -m raftproof`."""

import sys

from raftproof.common.safe_imports import drop_current_folder

drop_current_folder()

from raftproof.cli.main import main  # noqa: E402

sys.exit(main())
