"""Server options, and the errors for invalid ones."""

import socket
from pathlib import Path

import pytest

from raftserver.etcd.server.config.etcd_options import from_environment
from raftserver.etcd.server.config.options import (
    ServerConfiguration,
    ServerOptions,
    configuration_of,
    options_in,
    options_of,
)
from raftserver.etcd.wire.browser_protection import BrowserPolicy
from raftserver.node.errors import ConfigurationError
from raftserver.node.limits import Timing

THREE = "s1=http://10.0.0.1:2380,s2=http://10.0.0.2:2380,s3=http://10.0.0.3:2380"


def configured(**options: object) -> ServerConfiguration:
    return configuration_of(options_of({name.replace("_", "-"): value for name, value in options.items()}, "test"))


def test_a_server_without_options_is_a_cluster_of_one() -> None:
    found = configured()
    assert [server.name for server in found.members.servers] == ["default"]
    assert (found.me.number, found.data_dir) == (0, Path("default.raftproof"))
    assert [str(url) for url in found.listen_clients] == ["http://localhost:2379"]
    assert list(found.warnings()) == []


def test_server_numbers_do_not_depend_on_the_order_of_options() -> None:
    one = configured(name="s2", initial_cluster=THREE)
    other = configured(name="s3", initial_cluster=",".join(reversed(THREE.split(","))))
    assert one.members.servers == other.members.servers
    assert one.members.cluster_id == other.members.cluster_id
    assert (one.me.number, other.me.number) == (1, 2)


def test_peer_urls_do_not_change_the_cluster_id() -> None:
    one = configured(name="s1", initial_cluster=THREE)
    other = configured(name="s1", initial_cluster=THREE.replace("10.0.0.2:2380", "127.0.0.1:9"))
    assert one.members.cluster_id == other.members.cluster_id
    assert [server.id for server in one.members.servers] == [server.id for server in other.members.servers]


def test_different_tokens_give_different_clusters() -> None:
    one = configured(initial_cluster_token="a")
    other = configured(initial_cluster_token="b")
    assert one.members.cluster_id != other.members.cluster_id
    assert one.me.id != other.me.id


def test_times_are_in_milliseconds() -> None:
    timing = configured(heartbeat_interval=50, election_timeout=500).timing
    assert timing == Timing(0.05, 0.5, 6.0)


def test_the_limit_of_learners_reaches_the_node() -> None:
    assert (configured().of_node.max_learners, configured(max_learners="3").of_node.max_learners) == (1, 3)


def test_listening_to_other_machines_without_tls_causes_a_warning() -> None:
    found = configured(
        listen_client_urls="http://0.0.0.0:2379,http://127.0.0.1:2379,http://127.evil.com:2379,http://[::1]:1"
    )
    assert [warning.split()[0] for warning in found.warnings()] == ["http://0.0.0.0:2379", "http://127.evil.com:2379"]


@pytest.mark.parametrize(
    "host", ["[::1]", "[fe80::1%eth0]", "[::ffff:10.0.0.1]", "10.0.0.1", "a.example.", "bücher.de", "a_b"]
)
def test_valid_hosts(host: str) -> None:
    assert str(configured(listen_peer_urls=f"http://{host}:1").listen_peers[0]) == f"http://{host}:1"


def test_peer_urls_must_be_https_exactly_with_a_certificate(tmp_path: Path) -> None:
    file = tmp_path / "file"
    file.touch()
    tls = {"peer_cert_file": str(file), "peer_key_file": str(file), "listen_peer_urls": "https://10.0.0.1:2380"}
    with_tls = THREE.replace("http://", "https://")
    assert configured(name="s1", initial_cluster=with_tls, **tls).peer_tls is not None
    assert configured(**tls).members.servers[0].peer_urls == (
        "http://localhost:2380",
    )  # no other server connects to it
    for initial in (THREE, with_tls.replace("https://10.0.0.3", "http://10.0.0.3")):
        with pytest.raises(
            ConfigurationError, match=r"--initial-cluster http://.*: expected https, because --peer-cert-file"
        ):
            configured(name="s1", initial_cluster=initial, **tls)


@pytest.mark.parametrize("text", ["*", "{}, *"])
def test_a_star_allows_all_browsers_with_a_warning(text: str) -> None:
    found = configured(cors=text.format("http://a"), host_whitelist=text.format("a"))
    assert found.browsers == BrowserPolicy(hosts=None, origins=None)
    assert [warning.split()[0] for warning in found.warnings()] == ["--cors", "--host-whitelist"]


@pytest.mark.parametrize("content", ["name: default", "cors:\nhost-whitelist:", "cors: ''\nhost-whitelist: ' , '"])
def test_no_list_or_an_empty_one_allows_no_web_page(content: str) -> None:
    browsers = configuration_of(in_file(content)).browsers
    assert browsers.origins == set()
    assert not browsers.allows_host("evil.example")


@pytest.mark.parametrize("whitelist", ["", "listed.example"])
def test_the_own_names_of_a_server_need_no_whitelist(whitelist: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(socket, "gethostname", lambda: "Machine")
    browsers = configured(
        name="S1",
        initial_cluster="S1=http://peer.example:1,s2=http://other.example:1",
        listen_client_urls="http://listen.example:2",
        advertise_client_urls="http://Advertised.example.:2,http://bücher.example:2",
        listen_metrics_urls="http://metrics.example:3",
        host_whitelist=whitelist,
    ).browsers
    names = ["peer.example", "listen.example", "advertised.example", "xn--bcher-kva.example", "metrics.example"]
    for name in ("s1", "machine", "localhost", "192.0.2.1", *names):
        assert browsers.allows_host(f"{name}:2379"), name
    assert browsers.allows_host("listed.example") == bool(whitelist)
    assert not any(map(browsers.allows_host, ["other.example", "a.advertised.example", "example", "["]))


def test_origins_and_hosts_are_spelled_as_browsers_send_them() -> None:
    variables = {"ETCD_CORS": "https://App.example:443/, http://[::1]:8080", "ETCD_HOST_WHITELIST": "A.example.,[::1]"}
    given, _ = from_environment(variables, ServerOptions.__struct_encode_fields__)
    found = configuration_of(options_of(given, "test"))
    assert found.browsers.origins == {"https://app.example", "http://[::1]:8080"}
    assert found.browsers.hosts >= {"a.example", "::1"}
    assert list(found.warnings()) == []


@pytest.mark.parametrize(
    ("content", "error"),
    [
        ("name: a\nname: b", "line 2: invalid YAML: 'name' occurs twice"),
        (
            "client-transport-security:\n  trusted-ca-file: a\n'client-transport-security':\n  cert-file: b",
            "line 3: invalid YAML: 'client-transport-security' occurs twice",
        ),
        ("peer-transport-security:\n  key-file: a\n  key-file:", "line 3: invalid YAML: 'key-file' occurs twice"),
        ("peer-key-file: a\npeer-transport-security:\n  key-file: b", "'peer-key-file' is set twice"),
        ("max-txn-ops: 1\nexperimental-max-txn-ops: 2", "'max-txn-ops' is set twice"),
    ],
)
def test_no_part_of_a_file_silently_replaces_another(content: str, error: str) -> None:
    with pytest.raises(ConfigurationError, match=error):
        in_file(content)


def test_a_file_may_give_one_value_under_the_names_of_two_etcd_versions() -> None:
    assert in_file("max-txn-ops: 7\nexperimental-max-txn-ops: 7").max_txn_ops == 7


FAULTS: list[tuple[dict[str, object], str]] = [
    ({"cors": "example.com"}, "invalid --cors 'example.com': expected * or origins"),
    ({"cors": "null"}, "invalid --cors 'null'"),
    ({"cors": "https://*.example.com"}, "invalid --cors 'https://*.example.com'"),
    ({"cors": "https://example.com/app"}, "invalid --cors 'https://example.com/app'"),
    ({"host_whitelist": "localhost:2379"}, "invalid --host-whitelist 'localhost:2379': expected * or host names"),
    ({"name": ""}, "invalid --name '': expected a name that is unique"),
    ({"name": "s9", "initial_cluster": THREE}, "invalid --name s9: expected a server in --initial-cluster, s1, s2, s3"),
    ({"initial_cluster": "s1"}, "invalid --initial-cluster 's1': expected name=http://host:port"),
    ({"initial_cluster": "s1=10.0.0.1:2380"}, "invalid --initial-cluster '10.0.0.1:2380': expected http://host:port"),
    ({"name": "0", "initial_cluster": ",".join(f"{i}=http://h{i}:1" for i in range(10))}, "1 to 9 servers, got 10"),
    ({"listen_client_urls": "http://localhost"}, "invalid --listen-client-urls 'http://localhost': expected http:"),
    (
        {"listen_client_urls": "http://localhost:99999"},
        "invalid --listen-client-urls 'http://localhost:99999': Port out",
    ),
    (
        {"listen_peer_urls": "ftp://localhost:1"},
        "invalid --listen-peer-urls 'ftp://localhost:1': expected http://host:port",
    ),
    ({"listen_peer_urls": "http://a..b:1"}, "invalid --listen-peer-urls 'http://a..b:1': expected an IP address"),
    ({"listen_client_urls": "http://h:1,http://.a:1"}, "invalid --listen-client-urls 'http://.a:1': expected an IP"),
    ({"advertise_client_urls": f"http://{'a' * 64}:1"}, "aaa:1': expected an IP address or a host name"),
    ({"initial_advertise_peer_urls": "http://a..b:1"}, "--initial-advertise-peer-urls 'http://a..b:1': expected an IP"),
    (
        {"initial_cluster": "default=http://h:1,b=http://a..b:1"},
        "--initial-cluster 'http://a..b:1': expected an IP address",
    ),
    (
        {"initial_cluster": "default=http://h:1,b=http://\udcff:1"},
        "invalid --initial-cluster 'default=http://h:1,b=http://\\udcff:1': expected text in UTF-8",
    ),
    ({"listen_peer_urls": "http://a\0b:1"}, "invalid --listen-peer-urls 'http://a\\x00b:1': expected text in UTF-8"),
    ({"listen_client_urls": "https://localhost:2379"}, "requires --cert-file and --key-file"),
    (
        {"initial_cluster": "default=http://h:1,b=https://h:2"},
        "--initial-cluster https://h:2 requires --peer-cert-file and --peer-key-file",
    ),
    ({"cert_file": "c.pem"}, "TLS requires both --cert-file and --key-file"),
    ({"peer_cert_file": "c.pem", "peer_key_file": "k.pem"}, "invalid --peer-cert-file c.pem: no such file"),
    ({"client_cert_auth": True, "cert_file": "c", "key_file": "k"}, "--client-cert-auth requires --trusted-ca-file"),
    ({"initial_cluster": "=http://10.0.0.1:2380"}, "expected name=http://host:port"),
    ({"initial_cluster": "default=http://h:1,b=http://h:1"}, "invalid --initial-cluster: http://h:1 occurs twice"),
    ({"election_timeout": 10**9}, "invalid --election-timeout 1000000000: expected at most 50000"),
    ({"name": "../x"}, "invalid --name ../x: expected a name without a slash"),
    ({"heartbeat_interval": 300}, "invalid --election-timeout 1000: expected at least 5 times --heart"),
    ({"max_learners": -1}, "invalid --max-learners -1: expected at least 0"),
    ({"snapshot_count": 0}, "invalid --snapshot-count 0: expected at least 1"),
    ({"log_level": "loud"}, "invalid --log-level 'loud': expected one of debug, info, warn, error"),
    ({"election_timeout": "soon"}, "test: Expected `int`, got `str` - at `$.election-timeout`"),
    ({"colour": "red"}, "test: Object contains unknown field `colour`"),
    ({"client_transport_security": {"auto-tls": True}}, "--auto-tls is not supported"),
    ({"peer_cert_allowed_cn": "s1"}, "--peer-cert-allowed-cn is not supported"),
    ({"auto_compaction_retention": "1d"}, "invalid --auto-compaction-retention '1d': expected a duration"),
    ({"auto_compaction_mode": "revision", "auto_compaction_retention": "1h"}, "expected a number of revisions"),
    ({"listen_metrics_urls": "https://localhost:1"}, "requires --cert-file"),
]


@pytest.mark.parametrize(("options", "text"), FAULTS, ids=lambda value: str(value)[:50])
def test_invalid_options_are_named(options: dict[str, object], text: str) -> None:
    with pytest.raises(ConfigurationError) as raised:
        configured(**options)
    assert text in str(raised.value)


def in_file(text: str) -> ServerOptions:
    return options_of(options_in(text.encode(), "s1.yaml"), "s1.yaml")


def test_options_can_come_from_a_file() -> None:
    found = configuration_of(in_file(f"name: s1\ninitial-cluster: {THREE}\nelection-timeout: 2000\n"))
    assert (found.me.name, found.timing.election_timeout) == ("s1", 2.0)


@pytest.mark.parametrize("name", ["2026-12-17", "007", "1_000", "0x10", "1e3", "12:30:45", "=", "<<"])
def test_a_name_in_a_file_is_always_text(name: str) -> None:
    assert in_file(f"name: {name}\nclient-cert-auth: yes").name == name


MERGES = "\n".join(["a0: &a0 {x: 1}"] + [f"a{i}: &a{i}\n  <<: [{', '.join([f'*a{i - 1}'] * 9)}]" for i in range(1, 30)])

INVALID_FILES = {
    "a list": ("- a", "s1.yaml: expected options"),
    "nothing": ("", "s1.yaml: expected options"),
    "an open bracket": ("name: s1\na: [", "s1.yaml, line 2: invalid YAML: expected the node content"),
    "a tab": ("name:\n\t- x", "s1.yaml, line 2: invalid YAML: found character '\\t'"),
    "deep nesting": ("- " * 3000, "s1.yaml: invalid YAML: maximum recursion depth exceeded"),
    "a NUL": ("name: a\0b", "s1.yaml: invalid YAML: unacceptable character #x0000"),
    "a NUL, escaped": (r'name: "a\0b"', r"invalid --name 'a\x00b': expected text in UTF-8, without NUL"),
    "a lone surrogate": (r'data-dir: "a\ud800b"', r"invalid --data-dir 'a\ud800b': expected text in UTF-8"),
    "a large number": (f"snapshot-count: {'9' * 5000}", "Integer value out of range - at `$.snapshot-count`"),
    "a large number with a tag": (f"snapshot-count: !!int {'9' * 5000}", "s1.yaml: invalid YAML: Exceeds the limit"),
    "a date with a tag": ("name: !!timestamp 2026-99-99", "s1.yaml: invalid YAML: month must be in 1..12"),
    "an object of Python": ("name: !!python/name:os.system", "s1.yaml, line 1: invalid YAML: could not determine a"),
    "a list as name": ("name: [s1]", "s1.yaml: Expected `str`, got `array` - at `$.name`"),
    "a number as key": ("!!int 1: s1", "s1.yaml: Expected `str` - at `key` in `$`"),
    "a list as key": ("[1]: s1", "s1.yaml, line 1: invalid YAML: found unhashable key"),
    "merges of merges": (MERGES, "s1.yaml: Object contains unknown field `a0`"),
}


@pytest.mark.parametrize("name", INVALID_FILES)
def test_the_error_for_an_invalid_file_contains_its_name(name: str) -> None:
    text, said = INVALID_FILES[name]
    with pytest.raises(ConfigurationError) as raised:
        configuration_of(in_file(text))
    assert said in str(raised.value)
