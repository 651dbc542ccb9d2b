"""What the TLS fault suites of the client port and the peer port share."""

import shutil
import time
from collections.abc import Callable, Coroutine, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple

from raftserver.common.net.tls import TlsFiles
from tests.server.certificates import DAY_S

SOON = int(time.time()) + DAY_S
"""When the expiring certificates expire."""

EXPIRED = "closed a connection because a certificate has expired"

Certificates = Mapping[str, TlsFiles]
Run = Callable[[Coroutine[Any, Any, None]], None]


class Refusal(NamedTuple):
    """A part of the reason that the refusing side logs, and a part of the alert that the refused side receives."""

    reason: str
    alert: str


REFUSALS = {
    "expired": Refusal("certificate has expired", "certificate expired"),
    "expired intermediate": Refusal("certificate has expired", "certificate expired"),
    "not yet valid": Refusal("certificate is not yet valid", "bad certificate"),
    "wrong authority": Refusal("unable to get local issuer certificate", "unknown ca"),
}
"""The certificates that are refused in both directions."""

WRONG_USAGE = Refusal("certificate purpose", "unsupported certificate")
CLIENT_REFUSALS = REFUSALS | {"only serverAuth": WRONG_USAGE}


@dataclass
class Date:
    now: float


class Logs(NamedTuple):
    lines: Sequence[Any]

    def of(self, event: str) -> list[Any]:
        return [line for line in self.lines if line["event"] == event]

    def warnings(self) -> list[Any]:
        """Return the warnings about connections, without those about the dates in a server's own files."""
        return [line for line in self.lines if line["log_level"] == "warning" and "expiry" not in line]


def install(files: TlsFiles, directory: Path) -> TlsFiles:
    """Copy TLS files into a directory, replacing those that were installed there before."""
    directory.mkdir(exist_ok=True)
    installed = TlsFiles(directory / "tls.crt", directory / "tls.key", directory / "ca.crt")
    for source, target in zip(files, installed, strict=True):
        shutil.copy(str(source), str(target))
    return installed
