"""Errors and warnings for unusable TLS files when a server starts."""

import json
import subprocess
import sys
import time
from pathlib import Path

import pytest

from raftserver.cli.main import main
from raftserver.etcd.server.config.options import ServerConfiguration, configuration_of, options_of
from raftserver.node.transport import tls
from tests.server.certificates import DAY_S, Authority


@pytest.fixture(scope="module")
def directory(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Make certificates of two servers, the second one's out of date, and invalid files."""
    directory = tmp_path_factory.mktemp("certificates")
    authority = Authority(directory)
    authority.issue("server")
    authority.issue("old", not_after=time.time() - DAY_S)
    authority.openssl("ec", "-aes256", "-passout", "pass:secret", "-in", "server.key", "-out", "locked.key")
    (directory / "empty").touch()
    (directory / "text").write_text("nothing of the kind\n")
    return directory


BAD_FILES: list[tuple[str, str, str, str, str]] = [
    ("", "server.crt", "old.key", "", "--key-file {}/old.key: the key does not match --cert-file {}/"),
    ("", "server.crt", "locked.key", "", "--key-file {}/locked.key: expected the key of --cert-file {}/server.crt"),
    ("", "server.crt", "text", "", "--key-file {}/text: expected the key of --cert-file {}/server.crt"),
    ("", "empty", "server.key", "", "--cert-file {}/empty: expected certificates in PEM"),
    ("", "server.crt", "server.key", "text", "--trusted-ca-file {}/text: expected certificates"),
    ("peer-", "server.crt", "old.key", "", "--peer-key-file {}/old.key: the key does not match"),
    ("peer-", "text", "server.key", "", "--peer-cert-file {}/text: expected certificates in PEM"),
    ("peer-", "server.crt", "server.key", "empty", "--peer-trusted-ca-file {}/empty: expected certificates"),
]  # fmt: skip


@pytest.mark.parametrize(("prefix", "cert", "key", "trusted_ca", "text"), BAD_FILES)
def test_the_error_for_unusable_tls_files_contains_the_option(
    directory: Path,
    tmp_path: Path,
    capfd: pytest.CaptureFixture[str],
    prefix: str,
    cert: str,
    key: str,
    trusted_ca: str,
    text: str,
) -> None:
    whose = "peer" if prefix else "client"
    arguments = ["--data-dir", str(tmp_path / "data"), f"--listen-{whose}-urls", "https://127.0.0.1:1"]
    for option, name in (("cert", cert), ("key", key), ("trusted-ca", trusted_ca)):
        arguments += [f"--{prefix}{option}-file", str(directory / name)] if name else []
    assert main(["serve", *arguments]) == 2
    [line] = capfd.readouterr().err.splitlines()
    assert json.loads(line)["msg"].startswith(text.format(directory, directory))
    assert not (tmp_path / "data").exists()


def test_the_error_for_an_unreadable_file_contains_its_name(directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(path: Path) -> bytes:
        raise PermissionError(13, "Permission denied", str(path))

    monkeypatch.setattr(Path, "read_bytes", refuse)
    with pytest.raises(tls.ConfigurationError, match=f"--peer-cert-file {directory}/server.crt: Permission denied"):
        configured(directory, "server").check_tls_files()


def test_tls_without_its_extra_says_how_to_install_it(directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "cryptography", None)
    with pytest.raises(tls.ConfigurationError, match=r"server.crt needs the extra 'tls': .* './server\[tls\]'"):
        configured(directory, "server").check_tls_files()
    with pytest.raises(ModuleNotFoundError, match=r"TlsFiles.context needs the extra 'tls'"):
        tls.TlsFiles(directory / "server.crt", directory / "server.key").context()


@pytest.mark.slow
def test_cryptography_is_not_imported_without_tls_files() -> None:
    program = "import sys, raftserver.node, raftserver.cli.serve; sys.exit('cryptography' in sys.modules)"
    subprocess.run([sys.executable, "-c", program], check=True)


def test_an_expired_certificate_does_not_prevent_the_start(directory: Path) -> None:
    configured(directory, "old").check_tls_files()


def configured(directory: Path, name: str) -> ServerConfiguration:
    """Return the configuration of a server with this peer certificate."""
    cert = str(directory / f"{name}.crt")
    key = str(directory / f"{name}.key")
    given = {"peer-cert-file": cert, "peer-key-file": key, "listen-peer-urls": "https://127.0.0.1:1"}
    return configuration_of(options_of(given, "the options"))
