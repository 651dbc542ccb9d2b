"""Compatibility with etcd's configuration: file sections, environment variables, old names and ignored options."""

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

SECTIONS = {"client-transport-security": "", "peer-transport-security": "peer-"}
"""Sections of the configuration file, and the prefixes of their options."""

WITHOUT_EFFECT = {
    "logger|log-(outputs|format|package-levels|rotation-config-json)|enable-log-rotation": "logs are JSON on stderr",
    "feature-gates": "there are no feature gates",
    "initial-corrupt-check|corrupt-check-time|compact-hash-check-.*": "the servers always compare their stores",
    "backend-.*|compaction-(batch-limit|sleep-interval)": "the store is in memory",
    "wal-dir|max-wals|max-snapshots": "the log and the snapshots are in --data-dir, as long as they are needed",
    "cipher-suites|tls-max-version": "TLS 1.2 and 1.3 are used, with the ciphers of Python's ssl module",
    "snapshot-catch-?up-entries": "a tenth of --snapshot-count is kept for slow followers",
    "grpc-(keepalive-.*|additional-server-options)|max-concurrent-streams": "connections have fixed settings",
    "metrics|enable-(pprof|v2|grpc-gateway)": "the pages of a server are fixed",
    "raft-(read|write)-timeout|socket-(reuse-.*|options)": "connections have fixed settings",
    "listen-client-http-urls": "HTTP is served at --listen-client-urls",
    "(enable-)?distributed-tracing.*|warning-.*-duration": "requests are not traced",
    "unsafe-no-fsync": "the log is always fsynced",
    "enable-lease-checkpoint.*": "a new leader renews all leases",
    "(peer-)?skip-client-san-verification": "a certificate must name its member",
    "v2-deprecation|enable-v2v3|downgrade-check-time|memory-mlock|txn-mode-.*|.*-defrag.*": "it does not apply",
    "client-(cert|key)-file": "a server is not its own client",
    "auth-token.*|bcrypt-cost": "there are no users and roles",
    "discovery-(fallback|proxy|.*-timeout|keepalive-time|insecure-.*|cert|key|cacert|user|password)": (
        "there is no discovery"
    ),
    "proxy-.*|self-signed-cert-validity|initial-election-tick-advance": "it does not apply",
}
"""The etcd options that are ignored with a warning. Maps a pattern of option names to the reason in the warning."""

DISCOVERY = "discovery(-(srv|srv-name|token|endpoints|config))?"
"""The options with which etcd finds its peers. A server that ignored them would found a cluster of its own."""

UNSUPPORTED = {
    DISCOVERY: "",
    "(peer-)?auto-tls": "false",
    "(peer-)?(cert-)?allowed-(cn|hostname)|client-cert-allowed-hostname|(client|peer)-crl-file": "",
    "peer-client-(cert|key)-file": "",
    "proxy": "off",
    "tls-min-version": "TLS1.2",
}
"""The etcd options that are refused, since ignoring them is unsafe. Maps a name pattern to the one accepted value."""

NEVER_IGNORED = (
    f"name|data-dir|initial-(cluster.*|advertise-peer-urls)|force-new-cluster|{DISCOVERY}|proxy|(peer-)?trusted-ca-file"
    "|rules"
)
"""The options that decide which cluster a server joins, and whether others need a certificate to use it."""

UNIT_S = {"ns": 1e-9, "us": 1e-6, "ms": 1e-3, "s": 1, "m": 60, "h": 3600}
DURATION_PART = rf"([0-9]{{1,18}}(?:\.[0-9]{{1,9}})?)({'|'.join(UNIT_S)})"


def lookup(table: Mapping[str, str], name: Any) -> str | None:
    return next((text for pattern, text in table.items() if re.fullmatch(pattern, str(name))), None)


def flattened(given: Mapping[Any, Any]) -> Iterator[tuple[Any, Any]]:
    """Yield the options that have a value, without sections and without the prefix "experimental-"."""
    for name, value in given.items():
        if name in SECTIONS and isinstance(value, dict):
            yield from ((f"{SECTIONS[name]}{key}", inner) for key, inner in value.items() if inner is not None)
        elif value is not None:
            yield name.removeprefix("experimental-") if isinstance(name, str) else name, value


def from_environment(environment: Mapping[str, str], own: Iterable[str]) -> tuple[dict[str, str], list[str]]:
    """Return the options set by variables such as ETCD_DATA_DIR, and the names of unrecognized ETCD_ variables."""
    options = {}
    unknown = []
    for variable, value in environment.items():
        if variable.startswith("ETCD_") and value:
            name = variable.removeprefix("ETCD_").lower().replace("_", "-").removeprefix("experimental-")
            if name in own or lookup(WITHOUT_EFFECT | UNSUPPORTED, name) is not None:
                options[name] = value
            else:
                unknown.append(variable)
    return options, unknown


def variable_of(option: str) -> str:
    return f"ETCD_{option.upper().replace('-', '_')}"


def duration_s(text: str, default_unit: str) -> float | None:
    """Convert a Go duration such as 1h30m, or a plain number, to seconds. Return None if the text is invalid."""
    text += default_unit if text.isdecimal() else ""
    if not re.fullmatch(f"(?:{DURATION_PART})+", text):
        return None
    return sum(float(number) * UNIT_S[unit] for number, unit in re.findall(DURATION_PART, text))
