"""Server options, read from the command line or a file. They use the same names as etcd's options."""

import re
import socket
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from ipaddress import IPv6Address
from pathlib import Path
from typing import Any, NamedTuple

import msgspec
import yaml
from msgspec.structs import replace

from raftimpl.description import STANDARD, Description
from raftserver.common.json_logging import LEVELS
from raftserver.common.net.tls import TlsFiles
from raftserver.etcd.api_methods import DEFAULTS, ApiOptions
from raftserver.etcd.server.auto_compaction import Retention
from raftserver.etcd.server.config.etcd_options import (
    DISCOVERY,
    NEVER_IGNORED,
    UNSUPPORTED,
    WITHOUT_EFFECT,
    duration_s,
    flattened,
    lookup,
    variable_of,
)
from raftserver.etcd.store.validation import MAX_OPERATIONS
from raftserver.etcd.wire.browser_protection import BrowserPolicy
from raftserver.node.configuration import NodeConfiguration, Url, at_new_urls, initial_members, parse_url, urls_by_name
from raftserver.node.errors import ConfigurationError
from raftserver.node.limits import Limits, Timing
from raftserver.node.records import Member
from raftserver.node.storage.files import SYSTEM_CALLS, SystemCalls
from raftserver.node.storage.identity import Members, recorded_members
from raftserver.node.transport.tls import require_usable

# The same limits as in etcd.
MAX_ELECTION_TIMEOUT_MS = 50_000
MIN_PROGRESS_INTERVAL_S = 0.1

MAX_REQUEST_BYTES = 10 << 20
"""The largest --max-request-bytes that etcd recommends. Such a request fits into one message between servers."""

HOST_NAME = r"[a-z0-9_.-]+"
ORIGIN = re.compile(rf"(https?)://({HOST_NAME}|\[[0-9a-f:]+\])(?::([0-9]{{1,5}}))?/?")
DEFAULT_PORTS = {"http": 80, "https": 443}


class ServerOptions(msgspec.Struct, frozen=True, kw_only=True, rename="kebab", forbid_unknown_fields=True):
    """The options of a server, with etcd's names and meanings. Lists of URLs are separated by commas.

    Times are in milliseconds, and sizes are in bytes. An empty string selects a default that depends on other options.
    etcd lacks `trace`, the file in which the server records all its steps, and `rules`, the location of a design.
    `notes` holds warnings about other options.
    """

    name: str = "default"
    data_dir: str = ""
    listen_peer_urls: str = "http://localhost:2380"
    listen_client_urls: str = "http://localhost:2379"
    initial_advertise_peer_urls: str = "http://localhost:2380"
    advertise_client_urls: str = ""
    initial_cluster: str = ""
    initial_cluster_state: str = "new"
    initial_cluster_token: str = "etcd-cluster"
    force_new_cluster: bool = False
    heartbeat_interval: int = 100
    election_timeout: int = 1000
    pre_vote: bool = True
    strict_reconfig_check: bool = True
    max_learners: int = 1
    snapshot_count: int = Limits().snapshot_entries
    quota_backend_bytes: int = 0
    max_request_bytes: int = DEFAULTS.max_request_bytes
    max_txn_ops: int = DEFAULTS.max_txn_ops
    auto_compaction_mode: str = "periodic"
    auto_compaction_retention: str = "0"
    watch_progress_notify_interval: str = "0"
    listen_metrics_urls: str = ""
    cors: str = ""
    host_whitelist: str = ""
    cert_file: str = ""
    key_file: str = ""
    client_cert_auth: bool = False
    trusted_ca_file: str = ""
    peer_cert_file: str = ""
    peer_key_file: str = ""
    peer_client_cert_auth: bool = False
    peer_trusted_ca_file: str = ""
    log_level: str = "info"
    trace: str = ""
    rules: str = ""
    notes: tuple[str, ...] = ()


class ServerConfiguration(NamedTuple):
    """The complete and valid configuration of a server.

    If it `joins` a cluster, it must first ask the other servers for the `members`. Whoever starts the server loads the
    `design` that the option `rules` names.
    """

    members: Members
    joins: bool
    data_dir: Path
    options: ServerOptions
    listen_peers: tuple[Url, ...]
    listen_clients: tuple[Url, ...]
    client_urls: tuple[Url, ...]
    timing: Timing
    limits: Limits
    client_tls: TlsFiles | None
    peer_tls: TlsFiles | None
    listen_metrics: tuple[Url, ...]
    retention: Retention
    api: ApiOptions
    browsers: BrowserPolicy
    design: Description = STANDARD

    @property
    def me(self) -> Member:
        return self.members.me

    @property
    def of_node(self) -> NodeConfiguration:
        return NodeConfiguration(
            self.members,
            self.joins,
            self.data_dir,
            self.listen_peers,
            self.timing,
            self.limits,
            self.peer_tls,
            pre_vote=self.options.pre_vote,
            force_new_cluster=self.options.force_new_cluster,
            keeps_quorum=self.options.strict_reconfig_check,
            max_learners=self.options.max_learners,
            client_urls=tuple(map(str, self.client_urls)),
            given_urls=urls_by_name(members_of(self.options)) if gives_peer_urls(self.options) else {},
            listen_option="--listen-peer-urls",
            design=self.design,
        )

    def check_tls_files(self) -> None:
        """Raise ConfigurationError, naming the options, unless all TLS files are usable."""
        for prefix, files in (("", self.client_tls), ("peer-", self.peer_tls)):
            if files:
                require_usable(files, f"--{prefix}{{}}-file")

    def warnings(self) -> Iterator[str]:
        yield from self.options.notes
        if self.options.max_request_bytes > self.api.max_request_bytes:
            yield f"--max-request-bytes is reduced to its maximum, {self.api.max_request_bytes}"
        if self.options.max_txn_ops > self.api.max_txn_ops:
            yield f"--max-txn-ops is reduced to its maximum, {self.api.max_txn_ops}"
        if self.browsers.origins is None:
            yield "--cors * lets every web page whose visitor reaches this server read and write all data"
        if self.browsers.hosts is None and not self.client_tls:
            yield "--host-whitelist * lets web pages read and write all data by DNS rebinding"
        for url in (*self.listen_clients, *self.listen_peers):
            if url.scheme == "http" and not url.is_loopback:
                yield f"{url} is open to other machines without TLS: anyone who reaches it can read and write all data"


class OptionsLoader(yaml.SafeLoader):
    """Reads YAML, but leaves dates and numbers as text, as in etcd: the options define the types."""

    yaml_implicit_resolvers = {  # noqa: RUF012  as in the base class
        first: [(tag, pattern) for tag, pattern in resolvers if tag.endswith((":bool", ":null"))]
        for first, resolvers in yaml.SafeLoader.yaml_implicit_resolvers.items()
    }

    def flatten_mapping(self, node: yaml.MappingNode) -> None:
        """Ignore merge keys (<<): a few lines of them can fill the memory."""

    def construct_mapping(self, node: yaml.MappingNode, deep: bool = False) -> dict[Any, Any]:
        """Refuse a repeated key, which would silently replace the first one: perhaps a whole section for TLS."""
        mapping = super().construct_mapping(node, deep)
        seen = set()
        for key_node, _ in node.value:
            key = self.construct_object(key_node)
            if key in seen:
                raise yaml.MarkedYAMLError(problem=f"{key!r} occurs twice", problem_mark=key_node.start_mark)
            seen.add(key)
        return mapping


def options_in(content: bytes, source: str) -> Mapping[str, Any]:
    """Return the options in a file's content, YAML as in etcd's --config-file.

    Raises ConfigurationError.
    """
    try:
        found = yaml.load(content, OptionsLoader)
    except yaml.MarkedYAMLError as error:
        line = f", line {error.problem_mark.line + 1}" if error.problem_mark else ""
        raise ConfigurationError(f"{source}{line}: invalid YAML: {error.problem}") from error
    except (yaml.YAMLError, ValueError, TypeError, RecursionError) as error:
        raise ConfigurationError(f"{source}: invalid YAML: {error}") from error
    if not isinstance(found, dict):
        raise ConfigurationError(f"{source}: expected options, in lines such as 'name: s0'")
    options: dict[str, Any] = {}
    for name, value in flattened(found):
        # Lists are not compared, because a few lines of aliases can make that take forever.
        if name in options and (isinstance(value, list | dict) or options[name] != value):
            raise ConfigurationError(f"{source}: {name!r} is set twice, in a section or with experimental-: keep one")
        options[name] = value
    return options


def options_of(given: Mapping[Any, Any], source: str, unknown_variables: Sequence[str] = ()) -> ServerOptions:
    """Convert raw option values to their declared types. Raises ConfigurationError."""
    own = {}
    notes = [f"the variable {name} is ignored: there is no such option" for name in unknown_variables]
    for name, value in flattened(given):
        if reason := lookup(WITHOUT_EFFECT, name):
            notes.append(f"--{name} has no effect: {reason}")
        elif (harmless := lookup(UNSUPPORTED, name)) is None:
            own[name] = value
        elif value and value != harmless:
            instead = ", and list the members in --initial-cluster" if re.fullmatch(DISCOVERY, name) else ""
            raise ConfigurationError(
                f"{source}: --{name} is not supported: remove that option and the variable {variable_of(name)}{instead}"
            )
    try:
        return msgspec.convert(own | {"notes": notes}, ServerOptions, strict=False)
    except (msgspec.ValidationError, ValueError) as error:
        raise ConfigurationError(f"{source}: {error}") from error


def require_nothing_ignored(variables: Mapping[str, str], chosen: Mapping[str, Any], source: str) -> None:
    """Raise ConfigurationError if it is unsafe that a file turns off the `variables`, which are given by option name.

    `chosen` contains the options from the file and the command line.
    """
    for name, value in variables.items():
        is_dropped = re.fullmatch(NEVER_IGNORED, name) and chosen.get(name) in (None, "")
        if is_dropped and options_of({name: value}, "the variables") != ServerOptions():
            raise ConfigurationError(
                f"{source} ignores the variable {variable_of(name)}: set {name} in the file, or unset the variable"
            )


def configuration_of(options: ServerOptions, system: SystemCalls = SYSTEM_CALLS) -> ServerConfiguration:
    """Return the configuration for some options and, if it exists, their data directory. Raises ConfigurationError."""
    members = members_of(options)
    recorded = recorded_members(data_dir_of(options), system)
    if recorded:
        members = with_options(recorded, options)
    client_tls = tls_files("", options.cert_file, options.key_file, options.trusted_ca_file, options.client_cert_auth)
    peer_tls = tls_files(
        "peer-",
        options.peer_cert_file,
        options.peer_key_file,
        options.peer_trusted_ca_file,
        options.peer_client_cert_auth,
    )
    listen_peers = urls_of("listen-peer-urls", options.listen_peer_urls)
    listen_clients = urls_of("listen-client-urls", options.listen_client_urls)
    if options.initial_cluster:  # otherwise there are no other servers to connect to
        urls = [url_of("initial-cluster", url) for server in members.servers for url in server.peer_urls]
        require_scheme("initial-cluster", urls, peer_tls, "peer-")
    require_scheme("listen-peer-urls", listen_peers, peer_tls, "peer-")
    require_scheme("listen-client-urls", listen_clients, client_tls, "")
    listen_metrics = urls_of("listen-metrics-urls", options.listen_metrics_urls) if options.listen_metrics_urls else ()
    require_scheme("listen-metrics-urls", [url for url in listen_metrics if url.scheme == "https"], client_tls, "")
    client_urls = urls_of("advertise-client-urls", options.advertise_client_urls or options.listen_client_urls)
    peer_urls = [url_of("initial-cluster", url) for url in members.me.peer_urls]
    return ServerConfiguration(
        members=members,
        joins=options.initial_cluster_state == "existing" and not recorded,
        data_dir=data_dir_of(options),
        options=options,
        listen_peers=listen_peers,
        listen_clients=listen_clients,
        client_urls=client_urls,
        timing=Timing(
            heartbeat_interval=options.heartbeat_interval / 1000,
            election_timeout=options.election_timeout / 1000,
            request_timeout=5 + 2 * options.election_timeout / 1000,
        ),
        limits=Limits(snapshot_entries=options.snapshot_count, catch_up_entries=max(1, options.snapshot_count // 10)),
        client_tls=client_tls,
        peer_tls=peer_tls,
        listen_metrics=listen_metrics,
        retention=retention_of(options.auto_compaction_mode or "periodic", options.auto_compaction_retention or "0"),
        api=api_options_of(options),
        browsers=browser_policy_of(
            options, [*listen_clients, *client_urls, *listen_metrics, *listen_peers, *peer_urls]
        ),
    )


def gives_peer_urls(options: ServerOptions) -> bool:
    """Return whether the options specify peer URLs. As in etcd, these are optional after the first start."""
    default = ServerOptions().initial_advertise_peer_urls
    return bool(options.initial_cluster) or options.initial_advertise_peer_urls != default


def with_options(recorded: Members, options: ServerOptions) -> Members:
    """Return the members recorded in a data directory, with their URLs updated from the options.

    A single server that was never named, as after a restore with --data-dir alone, takes its name from the options.
    """
    if len(recorded.servers) == 1 and recorded.me.name == ServerOptions().name:
        recorded = recorded.with_me(replace(recorded.me, name=options.name))
    if recorded.me.name != options.name:
        raise ConfigurationError(
            f"{data_dir_of(options)} belongs to server {recorded.me.name}, not {options.name}: use its name, or another"
            " --data-dir"
        )
    return at_new_urls(recorded, members_of(options))


def api_options_of(options: ServerOptions) -> ApiOptions:
    interval_s = seconds_of("watch-progress-notify-interval", options.watch_progress_notify_interval, "ns")
    return ApiOptions(
        min(options.max_request_bytes, MAX_REQUEST_BYTES),
        min(options.max_txn_ops, MAX_OPERATIONS),
        max(MIN_PROGRESS_INTERVAL_S, interval_s or DEFAULTS.progress_interval_s),
    )


def browser_policy_of(options: ServerOptions, own_urls: Sequence[Url]) -> BrowserPolicy:
    """Return the policy of --cors and --host-whitelist, which also accepts the names of this server and its machine."""
    hosts = parse_allowed(options.host_whitelist, parse_host)
    if hosts is not None:
        own_names = [options.name, socket.gethostname(), *(url.host.encode("idna").decode() for url in own_urls)]
        hosts = (hosts | {name.lower().removesuffix(".") for name in own_names}) - {""}
    return BrowserPolicy(hosts, parse_allowed(options.cors, parse_origin))


def parse_allowed(text: str, parse: Callable[[str], str]) -> frozenset[str] | None:
    """Return the items of a list, or None if a * among them allows all, as in etcd."""
    items = [item.strip() for item in text.split(",") if item.strip()]
    allowed = frozenset(parse(item) for item in items if item != "*")
    return None if "*" in items else allowed


def parse_host(text: str) -> str:
    """Return an item of --host-whitelist in the form of `BrowserPolicy.hosts`. Raises ConfigurationError."""
    with suppress(ValueError):
        return str(IPv6Address(text.removeprefix("[").removesuffix("]")))
    if not re.fullmatch(HOST_NAME, text.lower()):
        raise ConfigurationError(
            f"invalid --host-whitelist {text!r}: expected * or host names such as localhost, without scheme or port"
        )
    return text.lower().removesuffix(".")


def parse_origin(text: str) -> str:
    """Return an item of --cors as a browser sends it: in lower case, without a default port (RFC 6454, section 6.2).

    Raises ConfigurationError.
    """
    match = ORIGIN.fullmatch(text.lower())
    if match is None:
        raise ConfigurationError(f"invalid --cors {text!r}: expected * or origins such as https://example.com:8443")
    scheme, host, port = match.groups()
    is_default = port is None or int(port) == DEFAULT_PORTS[scheme]
    return f"{scheme}://{host}" if is_default else f"{scheme}://{host}:{int(port)}"


def seconds_of(option: str, text: str, default_unit: str) -> float:
    seconds = duration_s(text, default_unit)
    if seconds is None:
        raise ConfigurationError(f"invalid --{option} {text!r}: expected a duration such as 5s, 30m or 1h")
    return seconds


def retention_of(mode: str, text: str) -> Retention:
    if mode == "periodic":
        return Retention(seconds=seconds_of("auto-compaction-retention", text, "h"))
    if mode != "revision":
        raise ConfigurationError(f"invalid --auto-compaction-mode {mode!r}: expected periodic or revision")
    if not (text.isdecimal() and len(text) < 19):
        raise ConfigurationError(f"invalid --auto-compaction-retention {text!r}: expected a number of revisions")
    return Retention(revisions=int(text))


def data_dir_of(options: ServerOptions) -> Path:
    return Path(options.data_dir or f"{options.name}.raftproof")


def members_of(options: ServerOptions, restored: str = "") -> Members:
    """Return the members of a new cluster. Raises ConfigurationError.

    `restored` is the SHA-256 of the snapshot that the cluster is restored from, or "" otherwise. All ids depend on it,
    so a restored cluster never mixes with the old cluster, even if all options are the same.
    """
    for problem in problems(options):
        raise ConfigurationError(problem)
    urls = initial_cluster(options)
    if options.name not in urls:
        raise ConfigurationError(
            f"invalid --name {options.name}: expected a server in --initial-cluster, {', '.join(sorted(urls))}"
        )
    return initial_members("--initial-cluster", urls, options.name, options.initial_cluster_token + restored)


def problems(options: ServerOptions) -> Iterator[str]:  # noqa: C901 - one condition for each value
    """Yield an error message for each option value that is invalid on its own."""
    for name in options.__struct_fields__:
        text = str(getattr(options, name))
        if "\0" in text or text.encode(errors="ignore").decode() != text:
            yield f"invalid --{name.replace('_', '-')} {text!r}: expected text in UTF-8, without NUL"
    if not options.name:
        yield "invalid --name '': expected a name that is unique in the cluster"
    for name in ("heartbeat_interval", "election_timeout", "snapshot_count", "max_request_bytes", "max_txn_ops"):
        if getattr(options, name) < 1:
            yield f"invalid --{name.replace('_', '-')} {getattr(options, name)}: expected at least 1"
    if options.max_learners < 0:
        yield f"invalid --max-learners {options.max_learners}: expected at least 0"
    if options.election_timeout < 5 * options.heartbeat_interval:
        yield (
            f"invalid --election-timeout {options.election_timeout}: expected at least 5 times --heartbeat-interval "
            f"{options.heartbeat_interval}, so that a late heartbeat does not cause an election"
        )
    if options.election_timeout > MAX_ELECTION_TIMEOUT_MS:
        yield f"invalid --election-timeout {options.election_timeout}: expected at most {MAX_ELECTION_TIMEOUT_MS}"
    if "/" in options.name and not options.data_dir:
        yield f"invalid --name {options.name}: expected a name without a slash, or --data-dir"
    if options.initial_cluster_state not in ("new", "existing"):
        yield f"invalid --initial-cluster-state {options.initial_cluster_state!r}: expected new or existing"
    if options.log_level not in LEVELS:
        yield f"invalid --log-level {options.log_level!r}: expected one of {', '.join(LEVELS)}"


def initial_cluster(options: ServerOptions) -> dict[str, list[Url]]:
    """Return the peer URLs of the initial members, by name."""
    initial = options.initial_cluster or f"{options.name}={options.initial_advertise_peer_urls}"
    option = "initial-cluster" if options.initial_cluster else "initial-advertise-peer-urls"
    found: dict[str, list[Url]] = {}
    for part in initial.split(","):
        name, separator, url = part.partition("=")
        if not separator or not name.strip():
            raise ConfigurationError(f"invalid --initial-cluster {part!r}: expected name=http://host:port")
        found.setdefault(name.strip(), []).append(url_of(option, url))
    return found


def urls_of(option: str, text: str) -> tuple[Url, ...]:
    return tuple(url_of(option, part) for part in text.split(","))


def url_of(option: str, text: str) -> Url:
    return parse_url(f"--{option}", text)


def tls_files(prefix: str, cert: str, key: str, trusted_ca: str, requires_certificate: bool) -> TlsFiles | None:
    """Return the files for TLS; None without TLS. Raises ConfigurationError if a file is missing."""
    if not (cert or key or trusted_ca or requires_certificate):
        return None
    if not (cert and key):
        raise ConfigurationError(f"TLS requires both --{prefix}cert-file and --{prefix}key-file")
    if requires_certificate and not trusted_ca:
        raise ConfigurationError(f"--{prefix}client-cert-auth requires --{prefix}trusted-ca-file")
    for kind, path in (("cert", cert), ("key", key), ("trusted-ca", trusted_ca)):
        if path and not Path(path).is_file():
            raise ConfigurationError(f"invalid --{prefix}{kind}-file {path}: no such file")
    return TlsFiles(Path(cert), Path(key), Path(trusted_ca) if trusted_ca else None)


def require_scheme(option: str, urls: Sequence[Url], tls: TlsFiles | None, prefix: str) -> None:
    """Raise ConfigurationError unless URLs are https with TLS files, and http without."""
    for url in urls:
        if url.scheme == "https" and tls is None:
            raise ConfigurationError(f"--{option} {url} requires --{prefix}cert-file and --{prefix}key-file")
        if url.scheme == "http" and tls is not None:
            raise ConfigurationError(f"invalid --{option} {url}: expected https, because --{prefix}cert-file is set")
