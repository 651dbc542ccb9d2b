"""`raftproof serve`: run one server of a cluster."""

import os
import re
from collections.abc import Sequence
from importlib import import_module
from inspect import Parameter, Signature, signature
from pathlib import Path
from typing import Annotated, Any

import typer

from raftimpl.server.config.etcd_options import UNSUPPORTED, WITHOUT_EFFECT, from_environment, lookup
from raftproof.cli.options import option
from raftproof.errors import UsageError
from raftproof.files import read_file

MAX_CONFIG_FILE_BYTES = 100_000

URLS = "URL[,URL]"
URL = "http://localhost"

Text = str | None

ADVERTISED = option(f"URLs of this server for others, without --initial-cluster. [default: {URL}:2380]", URLS)
TOKEN = option("Distinguishes clusters with the same names. [default: etcd-cluster]", "TEXT")

BOOL = "[true|false]"
OPTIONS = {
    "name": option("Name of this server. [default: default]", "NAME"),
    "data-dir": option("Folder for the data. [default: NAME.raftproof]", "DIR"),
    "listen-peer-urls": option(
        f"Addresses for other servers. [default: {URL}:2380]", URLS, "--listen-peer-urls", "--listen-peer"
    ),
    "listen-client-urls": option(
        f"Addresses for clients. [default: {URL}:2379]", URLS, "--listen-client-urls", "--listen-client"
    ),
    "listen-metrics-urls": option("More addresses, only for /metrics, /health, /livez and /readyz.", URLS),
    "initial-advertise-peer-urls": ADVERTISED,
    "advertise-client-urls": option("URLs in `member list`. [default: those of --listen-client-urls]", URLS),
    "initial-cluster": option("All servers, with their URLs for each other.", "NAME=URL,..."),
    "initial-cluster-state": option(
        "existing: join a cluster, after `etcdctl member add`. [default: new]", "new|existing"
    ),
    "initial-cluster-token": TOKEN,
    "force-new-cluster": option("After the loss of a majority: keep the data, and remove all other members.", BOOL),
    "heartbeat-interval": option("[default: 100]", "MS"),
    "election-timeout": option("At least 5 heartbeat intervals. [default: 1000]", "MS"),
    "pre-vote": option("Start an election only if it would be won. [default: true]", BOOL),
    "strict-reconfig-check": option("Refuse changes of members that could cost the quorum. [default: true]", BOOL),
    "snapshot-count": option("Log entries between snapshots. [default: 10000]", "N"),
    "quota-backend-bytes": option("Size that raises the alarm NOSPACE; -1 for no limit. [default: 2 GiB]", "BYTES"),
    "max-request-bytes": option("Size of a write, at most 10 MiB. [default: 1572864]", "BYTES"),
    "max-txn-ops": option("Operations in a transaction, at most 16384. [default: 128]", "N"),
    "auto-compaction-mode": option("[default: periodic]", "periodic|revision"),
    "auto-compaction-retention": option("History to keep: a time such as 30m, or revisions. [default: all]", "AMOUNT"),
    "watch-progress-notify-interval": option("Time between notifications of idle watches. [default: 10m]", "TIME"),
    "cert-file": option("Certificate for clients' connections (TLS).", "FILE"),
    "key-file": option("Its private key.", "FILE"),
    "client-cert-auth": option("Require certificates of clients; --trusted-ca-file implies it.", BOOL),
    "trusted-ca-file": option("Authority that signs clients' certificates.", "FILE"),
    "peer-cert-file": option("Certificate for connections between servers (TLS).", "FILE"),
    "peer-key-file": option("Its private key.", "FILE"),
    "peer-client-cert-auth": option("Require certificates of servers; --peer-trusted-ca-file implies it.", BOOL),
    "peer-trusted-ca-file": option("Authority that signs servers' certificates.", "FILE"),
    "log-level": option("debug, info, warn or error. [default: info]", "LEVEL"),
    "trace": option("File for a trace of every step, as in `raftproof torture`.", "FILE"),
    "config-file": option("YAML file with options, as for etcd. With it, variables ETCD_* are not read.", "FILE"),
}


def translate_arguments(arguments: Sequence[str]) -> list[str]:
    """Return etcd's arguments for typer: booleans get values, and options that we lack become values of --etcd-only."""
    translated, rest = [], list(arguments)
    while rest:
        argument = rest.pop(0)
        name, has_value, value = argument.removeprefix("--").removeprefix("experimental-").partition("=")
        is_foreign = lookup(WITHOUT_EFFECT | UNSUPPORTED, name) is not None
        is_boolean = getattr(OPTIONS.get(name.removeprefix("no-")), "metavar", None) == BOOL
        if not argument.startswith("--") or not (is_foreign or is_boolean):
            translated.append(re.sub("^--experimental-", "--", argument))
        elif name.startswith("no-"):
            translated.append(argument if has_value else f"--{name.removeprefix('no-')}=false")
        else:
            value = value if has_value else rest.pop(0) if rest and not rest[0].startswith("-") else "true"
            translated.append(f"--{'etcd-only=' * is_foreign}{name}={value}")
    return translated


def serve(etcd_only: Annotated[list[str] | None, typer.Option(hidden=True)] = None, **values: Text) -> int:
    """Run one server of a cluster, with etcd's API.

    It runs the core that `raftproof check` explores. The options have etcd's names and meanings. Clients use it like
    etcd: with etcdctl, client libraries, or HTTP with JSON. SIGTERM or Ctrl-C stops it; no acknowledged write is lost,
    however it ends. Logs go to stderr, one JSON object a line.

    Variables such as ETCD_DATA_DIR set options too. Options of etcd that have no meaning here cause a warning.

    Exit codes: 0 stopped as requested, or removed from the cluster, 2 invalid options, or an unusable disk or address
    (see the log), 70 stopped because the data contradicts Raft's guarantees.

    \b
    Examples:
      raftproof serve
      raftproof serve --name s1 --data-dir s1 --listen-client-urls http://localhost:2379 \\
        --listen-peer-urls http://localhost:2380 \\
        --initial-cluster s1=http://localhost:2380,s2=http://localhost:22380,s3=http://localhost:32380
    """
    given = {name.replace("_", "-"): value for name, value in values.items() if value is not None}
    given |= dict(each.partition("=")[::2] for each in etcd_only or ())
    defaults, unknown = from_environment(os.environ, OPTIONS)
    config_file = given.pop("config-file", defaults.pop("config-file", None))
    configuration, server = server_modules("config.options", "process")
    source = f"--config-file {config_file}" if config_file else "the options"
    try:
        if config_file:
            defaults = configuration.options_in(read_file(Path(config_file), MAX_CONFIG_FILE_BYTES), source)
        configured = configuration.configuration_of(configuration.options_of(defaults | given, source, unknown))
    except configuration.ConfigurationError as error:
        raise UsageError(str(error)) from error
    code: int = server.run(configured)
    return code


serve.__signature__ = Signature(  # type: ignore[attr-defined]
    [
        signature(serve).parameters["etcd_only"],
        *(
            Parameter(
                name.replace("-", "_"), Parameter.KEYWORD_ONLY, default=None, annotation=Annotated[Text, declared]
            )
            for name, declared in OPTIONS.items()
        ),
    ]
)


def server_modules(*names: str) -> list[Any]:
    """Return modules of `raftimpl.server`. Raises UsageError if the extra `server` is not installed."""
    try:
        return [import_module(f"raftimpl.server.{name}") for name in names]
    except ModuleNotFoundError as error:
        if str(error.name).startswith("raft"):
            raise
        raise UsageError(
            f"a running server needs {error.name}, which is not installed: pip install 'raftproof[server]'"
        ) from error
