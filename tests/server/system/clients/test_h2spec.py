"""h2spec, the HTTP/2 conformance tests (https://github.com/summerwind/h2spec)."""

import asyncio
import re
import shutil
from pathlib import Path

import pytest

from raftserver.common.net.tls import TlsFiles
from tests.server.etcd.api_server import served
from tests.server.etcd.wire.test_client_port import certificates
from tests.support.sizes import sized

__all__ = ["certificates"]

H2SPEC = shutil.which("h2spec")
TIMEOUT_S = "20"
"""How long h2spec waits for each answer. Tests that expect none wait as long; there are only a few."""


@pytest.mark.skipif(H2SPEC is None, reason="needs h2spec: go install github.com/summerwind/h2spec/cmd/h2spec@latest")
@pytest.mark.parametrize("encrypted", sized([False], plus=[True]))
def test_h2spec(certificates: Path, encrypted: bool) -> None:
    assert H2SPEC is not None
    tls = TlsFiles(certificates / "server.crt", certificates / "server.key") if encrypted else None
    options = ["--tls", "--insecure"] if encrypted else []

    async def scenario() -> str:
        async with served(tls=tls) as one:
            command = [H2SPEC, "--port", str(one.port), "--path", "/version", "--timeout", TIMEOUT_S, *options]
            process = await asyncio.create_subprocess_exec(*command, stdout=asyncio.subprocess.PIPE)
            output, _ = await process.communicate()
            return output.decode()

    output = asyncio.run(scenario())
    found = re.search(r"(\d+) tests, (\d+) passed, 0 skipped, 0 failed", output)
    assert found is not None, output
    assert found[1] == found[2]
    assert int(found[1]) >= 145
