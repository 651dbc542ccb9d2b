"""`raftproof serve`: run one server of a cluster.

The options are etcd's, and may also come from the environment or from a file. So typer passes them on as text, and
`raftimpl.etcd.server.config.options` parses them and applies the defaults, whatever their source.
"""

import os
from collections import deque
from collections.abc import Sequence
from inspect import Parameter, Signature, signature
from pathlib import Path
from typing import Annotated

import typer

from raftimpl.etcd.server.config.etcd_options import UNSUPPORTED, WITHOUT_EFFECT, from_environment, lookup
from raftproof.cli.options import OptionGroup, importing_server
from raftproof.common.errors import UsageError
from raftproof.common.files import read_file

MAX_CONFIG_FILE_BYTES = 100_000

URLS = "URL,..."
BOOL = "[true|false]"

SERVER = OptionGroup("This server")
CLUSTER = OptionGroup("The cluster")
RAFT = OptionGroup("Raft")
STORE = OptionGroup("The store")
TLS = OptionGroup("TLS")
BROWSERS = OptionGroup("Web browsers")
MONITORING = OptionGroup("Monitoring")

OPTIONS = {
    "name": SERVER.option("NAME", "Name of this server. [default: default]"),
    "data-dir": SERVER.option("DIR", "Directory for the data. [default: NAME.raftproof]"),
    "listen-client-urls": SERVER.option(
        URLS,
        "URLs to listen on for clients. [default: http://localhost:2379]",
        "--listen-client-urls",
        "--listen-client",
    ),
    "listen-peer-urls": SERVER.option(
        URLS, "URLs to listen on for peers. [default: http://localhost:2380]", "--listen-peer-urls", "--listen-peer"
    ),
    "advertise-client-urls": SERVER.option(
        URLS, "Client URLs to publish in the member list. [default: same as --listen-client-urls]"
    ),
    "config-file": SERVER.option(
        "FILE", "Read options from this YAML file, in etcd's format, and ignore the ETCD_* variables."
    ),
    "initial-cluster": CLUSTER.option("NAME=URL,...", "The names and peer URLs of all initial members."),
    "initial-advertise-peer-urls": CLUSTER.option(
        URLS,
        "This server's peer URLs. They are used only if you omit --initial-cluster. [default: http://localhost:2380]",
    ),
    "initial-cluster-state": CLUSTER.option(
        "STATE", "'new' starts a cluster; 'existing' joins one after `etcdctl member add`. [default: new]"
    ),
    "initial-cluster-token": CLUSTER.option(
        "TEXT",
        "A unique token for this cluster. It distinguishes clusters that use the same server names. [default: "
        "etcd-cluster]",
    ),
    "strict-reconfig-check": CLUSTER.option(
        BOOL, "Refuse membership changes that could leave the cluster without a quorum. [default: true]"
    ),
    "force-new-cluster": CLUSTER.option(
        BOOL, "Recover from the loss of a majority: keep this server's data, and remove all other members."
    ),
    "heartbeat-interval": RAFT.option("MS", "Milliseconds between a leader's heartbeats. [default: 100]"),
    "election-timeout": RAFT.option(
        "MS", "Election timeout in milliseconds. It must be at least 5 heartbeat intervals. [default: 1000]"
    ),
    "pre-vote": RAFT.option(BOOL, "Use PreVote: start an election only if this server could win it. [default: true]"),
    "snapshot-count": RAFT.option("N", "Number of log entries between snapshots. [default: 10000]"),
    "quota-backend-bytes": STORE.option(
        "BYTES", "Store size at which the NOSPACE alarm is raised; -1 means no limit. [default: 2 GiB]"
    ),
    "max-request-bytes": STORE.option("BYTES", "Maximum size of a write request, up to 10 MiB. [default: 1572864]"),
    "max-txn-ops": STORE.option("N", "Maximum number of operations in a transaction, up to 16384. [default: 128]"),
    "auto-compaction-mode": STORE.option(
        "MODE",
        "Whether --auto-compaction-retention is a time ('periodic') or a number of revisions ('revision'). [default: "
        "periodic]",
    ),
    "auto-compaction-retention": STORE.option(
        "AMOUNT", "How much history to keep: a time such as 30m, or a number of revisions. [default: all]"
    ),
    "watch-progress-notify-interval": STORE.option(
        "TIME", "Time between progress notifications to idle watches. [default: 10m]"
    ),
    "cert-file": TLS.option("FILE", "TLS certificate for client connections."),
    "key-file": TLS.option("FILE", "Private key for --cert-file."),
    "trusted-ca-file": TLS.option("FILE", "CA certificate for verifying client certificates."),
    "client-cert-auth": TLS.option(BOOL, "Require client certificates. Implied by --trusted-ca-file."),
    "peer-cert-file": TLS.option("FILE", "TLS certificate for connections between servers."),
    "peer-key-file": TLS.option("FILE", "Private key for --peer-cert-file."),
    "peer-trusted-ca-file": TLS.option("FILE", "CA certificate for verifying peer certificates."),
    "peer-client-cert-auth": TLS.option(BOOL, "Require peer certificates. Implied by --peer-trusted-ca-file."),
    "cors": BROWSERS.option("ORIGIN,...", "Refuse requests from web pages of other origins. [default: *]"),
    "host-whitelist": BROWSERS.option(
        "HOST,...", "Without TLS, refuse HTTP requests for other host names, to prevent DNS rebinding. [default: *]"
    ),
    "listen-metrics-urls": MONITORING.option(
        URLS, "Additional URLs that serve only /metrics, /health, /livez and /readyz."
    ),
    "log-level": MONITORING.option("LEVEL", "Lowest level to log: debug, info, warn or error. [default: info]"),
    "trace": MONITORING.option("FILE", "Record every Raft step in this file, for `raftproof judge trace`."),
}

BOOLEAN_OPTIONS = {name for name, option in OPTIONS.items() if option.metavar == BOOL}


def translate_arguments(arguments: Sequence[str]) -> list[str]:
    """Return etcd's arguments in a form that typer can parse.

    In Go, a boolean option may have a value or not; here it always gets one. Options of etcd that this server lacks
    become values of the hidden option --etcd-only, so that the server can explain or ignore each.

    >>> translate_arguments(["--pre-vote", "--no-client-cert-auth", "--name", "s0"])
    ['--pre-vote=true', '--client-cert-auth=false', '--name', 's0']
    """
    translated = []
    rest = deque(arguments)
    while rest:
        argument = rest.popleft()
        if not argument.startswith("--"):
            translated.append(argument)
            continue
        option = argument.removeprefix("--").removeprefix("experimental-")
        name, equals_sign, value = option.partition("=")
        is_etcd_only = lookup(WITHOUT_EFFECT | UNSUPPORTED, name) is not None
        if not is_etcd_only and name.removeprefix("no-") not in BOOLEAN_OPTIONS:
            translated.append(f"--{option}")
        elif name.startswith("no-"):  # with a value, it is left for typer to refuse
            translated.append(argument if equals_sign else f"--{name.removeprefix('no-')}=false")
        else:
            if not equals_sign:
                value_follows = bool(rest) and not rest[0].startswith("-")
                value = rest.popleft() if value_follows else "true"
            translated.append(f"--etcd-only={name}={value}" if is_etcd_only else f"--{name}={value}")
    return translated


def serve(etcd_only: Annotated[list[str] | None, typer.Option(hidden=True)] = None, **values: str | None) -> int:
    """Run one server of a replicated key-value store with etcd's API.

    The server runs the same Raft code that `raftproof check` explores. Clients use it like etcd: through etcdctl,
    client libraries, or HTTP with JSON. Stop the server with SIGTERM or Ctrl-C. No acknowledged write is lost, even if
    the server crashes. Logs go to stderr, one JSON object per line.

    The options have the same names and meanings as in etcd. You can also set options with environment variables such as
    ETCD_DATA_DIR. If you pass an etcd option that has no effect here, the server logs a warning. To try a whole cluster
    on one machine, use `raftproof cluster`.

    Exit codes:
      0   stopped as requested, or removed from the cluster
      2   invalid options, or an unusable disk or address; see the log
      70  stopped because the data contradicts Raft's guarantees

    Examples:
      raftproof serve
      raftproof serve --name s0 --listen-client-urls http://a:2379 --listen-peer-urls http://a:2380 \\
        --initial-cluster s0=http://a:2380,s1=http://b:2380,s2=http://c:2380
    """
    with importing_server():
        from raftimpl.etcd.server import process
        from raftimpl.etcd.server.config.options import configuration_of, options_in, options_of
        from raftimpl.node.errors import ConfigurationError

    given = {name.replace("_", "-"): value for name, value in values.items() if value is not None}
    for option in etcd_only or ():
        name, _, value = option.partition("=")
        given[name] = value
    defaults, unknown_variables = from_environment(os.environ, OPTIONS)
    config_file = given.pop("config-file", defaults.pop("config-file", None))
    source = f"--config-file {config_file}" if config_file else "the options"
    try:
        if config_file:
            defaults = dict(options_in(read_file(Path(config_file), MAX_CONFIG_FILE_BYTES), source))
        configuration = configuration_of(options_of(defaults | given, source, unknown_variables))
    except ConfigurationError as error:
        raise UsageError(str(error)) from error
    return process.run(configuration)


def signature_with_options() -> Signature:
    """Return the signature from which typer reads the options of `serve`: OPTIONS take the place of `**values`."""
    parameters = [signature(serve).parameters["etcd_only"]]
    for name, option in OPTIONS.items():
        annotation = Annotated[str | None, option]
        parameters.append(
            Parameter(name.replace("-", "_"), Parameter.KEYWORD_ONLY, default=None, annotation=annotation)
        )
    return Signature(parameters)


serve.__signature__ = signature_with_options()  # type: ignore[attr-defined]
