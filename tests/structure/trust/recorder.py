"""Record which of our functions a Python process calls.

`tracing` installs a copy of this file as `sitecustomize`, so that workers and adapters record their calls too. A fork
inherits the recorder, and appends to the log of its parent.
"""

import json
import os
import sys
import threading
from pathlib import Path
from types import CodeType, FrameType

TRACED_PACKAGES = ("raftspec", "raftproof", "raftserver")


def is_importing(frame: FrameType | None) -> bool:
    while frame and frame.f_code.co_name != "_find_and_load":
        frame = frame.f_back
    return frame is not None


def record_calls(log: Path) -> None:
    """Append a line to the log for the first call of each function, and start afresh at each call of `exit_code`."""
    seen: dict[int, CodeType] = {}  # hashing a code object is slow; keeping it prevents the reuse of its id

    def on_event(frame: FrameType, event: str, _argument: object) -> None:
        if event != "call" or id(frame.f_code) in seen:
            return
        code = frame.f_code
        spec = frame.f_globals.get("__spec__")
        is_ours = spec and spec.name.partition(".")[0] in TRACED_PACKAGES and code.co_filename == spec.origin
        if is_ours and is_importing(frame):
            return
        seen[id(code)] = code
        if is_ours:
            with log.open("a", encoding="utf-8") as file:  # at once, because workers are killed
                print(json.dumps([code.co_filename, code.co_qualname, code.co_names]), file=file)
            if code.co_qualname == "exit_code":
                seen.clear()

    # A trace function would be faster, but `check` replaces it to measure coverage.
    threading.setprofile(on_event)
    sys.setprofile(on_event)


if __name__ == "sitecustomize":
    record_calls(Path(__file__).with_name(f"{os.getpid()}.calls"))
