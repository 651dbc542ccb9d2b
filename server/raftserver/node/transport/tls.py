"""Validate this server's TLS files and the certificates that its peers present."""

import ssl
from collections.abc import Mapping
from importlib.util import find_spec
from ipaddress import ip_address
from pathlib import Path
from typing import Any

from raftserver.common.net.tls import MISSING_TLS_EXTRA, RenewingContext, TlsFiles
from raftserver.node.errors import ConfigurationError
from raftserver.node.transport.protocol import PeerError

HOST_NAME_FIELDS = ("commonName", "DNS", "IP Address")


def require_usable(files: TlsFiles, option: str) -> None:
    """Raise ConfigurationError if a TLS file is unusable.

    `option` is the option name for error messages, with {} as a placeholder for cert, key or trusted-ca.
    """
    cert = f"{option.format('cert')} {files.cert}"
    key = f"{option.format('key')} {files.key}"
    if not find_spec("cryptography"):
        raise ConfigurationError(f"{cert} {MISSING_TLS_EXTRA}")
    require_certificates(cert, files.cert)
    try:
        files.key.read_bytes()  # for the OSError: OpenSSL's errors do not name the cause
        ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(files.cert, files.key, password="")
    except ssl.SSLError as error:
        if error.reason == "KEY_VALUES_MISMATCH":
            raise ConfigurationError(f"{key}: the key does not match {cert}") from error
        raise ConfigurationError(f"{key}: expected the key of {cert}, in PEM, without a passphrase: {error}") from error
    except OSError as error:
        raise ConfigurationError(f"{key}: {error.strerror}") from error
    if files.trusted_ca:
        require_certificates(f"{option.format('trusted-ca')} {files.trusted_ca}", files.trusted_ca)


def require_certificates(option: str, path: Path) -> None:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    try:
        path.read_bytes()  # as above
        context.load_verify_locations(path)
    except ssl.SSLError as error:
        raise ConfigurationError(f"{option}: expected certificates in PEM: {error}") from error
    except OSError as error:
        raise ConfigurationError(f"{option}: {error.strerror}") from error
    if not context.cert_store_stats()["x509"]:
        raise ConfigurationError(f"{option}: expected certificates in PEM")


def require_certificate_for(certificate: Mapping[str, Any] | None, member: str, host: str) -> None:
    """Raise PeerError unless a certificate names a member or its host.

    `certificate` is the result of `ssl.SSLSocket.getpeercert`. None and {} are accepted, because they mean that no
    certificate was requested. `host` comes from the member's peer URL, so its server certificate is valid here too.
    """
    if not certificate:
        return
    subject = [pair for part in certificate.get("subject", ()) for pair in part]
    names = [name for kind, name in (*subject, *certificate.get("subjectAltName", ())) if kind in HOST_NAME_FIELDS]
    if not any(matches_host(name, wanted) for name in names for wanted in (member, host)):
        found = ", ".join(names) or "no host"
        raise PeerError(f"the certificate is for {found}; expected {host} or {member}")


def matches_host(name: str, host: str) -> bool:
    """Return whether a certificate's name matches a host: as text, IP address or wildcard."""
    try:
        return ip_address(name) == ip_address(host)
    except ValueError:
        name = name.lower()
        host = host.lower()
        return name == host or (name.startswith("*.") and name[2:] == host.partition(".")[2])


def client_context(files: TlsFiles | None) -> RenewingContext | None:
    """Return the context for outgoing connections, which presents this server's certificate and verifies the peer's."""
    return files.context(ssl.PROTOCOL_TLS_CLIENT) if files else None
