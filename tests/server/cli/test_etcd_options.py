"""What `raftserver serve` does with the options of etcd 3.5 to 3.7 that it lacks, in each way of giving them."""

from pathlib import Path

import pytest

from raftserver.cli.main import main
from raftserver.etcd.server import process
from raftserver.etcd.server.config.etcd_options import variable_of
from raftserver.etcd.server.config.options import ServerConfiguration

THREE = "default=http://127.0.0.1:1,b=http://127.0.0.1:2,c=http://127.0.0.1:3"
DISCOVERY = ["discovery", "discovery-srv", "discovery-srv-name", "discovery-token", "discovery-endpoints"]


@pytest.fixture(autouse=True)
def started(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> list[ServerConfiguration]:
    """Collect the configurations with which a server would start."""
    configurations: list[ServerConfiguration] = []
    monkeypatch.setattr(process, "run", lambda configuration: configurations.append(configuration) or 0)
    monkeypatch.chdir(tmp_path)
    return configurations


def serve_with_file(content: str, *options: str) -> int:
    Path("etcd.yml").write_text(f"log-level: info\n{content}")
    return main(["serve", "--config-file", "etcd.yml", *options])


def serve_with(way: str, option: str, value: str, monkeypatch: pytest.MonkeyPatch) -> int:
    if way == "file":
        return serve_with_file(f"{option}: '{value}'")
    if way == "argument":
        return main(["serve", f"--{option}", value])
    monkeypatch.setenv(variable_of(option), value)
    return main(["serve"]) if way == "variable" else serve_with_file("")


@pytest.mark.parametrize("way", ["argument", "variable", "file", "variable beside a file"])
@pytest.mark.parametrize("option", DISCOVERY)
def test_discovery_is_refused_instead_of_founding_a_lone_cluster(
    option: str, way: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert serve_with(way, option, "x", monkeypatch) == 2
    error = capsys.readouterr().err
    assert f"--{option} is not supported" in error
    assert f"{variable_of(option)}, and list the members in --initial-cluster" in error


def test_the_discovery_section_of_a_file_is_refused(capsys: pytest.CaptureFixture[str]) -> None:
    assert serve_with_file("discovery-config:\n  token: three\n  client:\n    endpoints: [http://127.0.0.1:1]") == 2
    assert "--discovery-config is not supported" in capsys.readouterr().err


def test_options_that_turn_discovery_off_are_accepted(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("ETCD_DISCOVERY_TOKEN", "")
    monkeypatch.setenv("ETCD_DISCOVERY_SERVICE_HOST", "10.0.0.1")  # Kubernetes sets it for a service of that name
    assert serve_with_file("discovery:\ndiscovery-srv: ''\ndiscovery-config: {}\nproxy: 'off'") == 0


@pytest.mark.parametrize(
    ("option", "value"),
    [
        ("initial-cluster", THREE),
        ("initial-cluster-state", "existing"),
        ("initial-cluster-token", "other"),
        ("initial-advertise-peer-urls", "http://127.0.0.1:1"),
        ("force-new-cluster", "true"),
        ("name", "b"),
        ("data-dir", "restored"),
    ],
)
def test_a_file_does_not_silently_drop_the_cluster_of_a_variable(
    option: str, value: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv(variable_of(option), value)
    assert serve_with_file("") == 2
    assert f"ignores the variable {variable_of(option)}: set {option} in the file" in capsys.readouterr().err
    assert serve_with_file(f"{option}: {value}") == serve_with_file("", f"--{option}={value}") == 0


def test_a_file_replaces_variables_that_it_sets_or_that_change_no_cluster(
    monkeypatch: pytest.MonkeyPatch, started: list[ServerConfiguration]
) -> None:
    for option, value in {
        "name": "a",
        "force-new-cluster": "true",
        "initial-cluster-state": "new",
        "cors": "*",
    }.items():
        monkeypatch.setenv(variable_of(option), value)
    assert serve_with_file("name: b\nforce-new-cluster: false") == 0
    [options] = [configuration.options for configuration in started]
    assert (options.name, options.force_new_cluster, options.cors) == ("b", False, "")


@pytest.mark.parametrize("way", ["argument", "variable", "file"])
@pytest.mark.parametrize(
    "option",
    [
        "experimental-snapshot-catchup-entries",
        "experimental-snapshot-catch-up-entries",
        "snapshot-catchup-entries",
        "discovery-dial-timeout",
        "discovery-keepalive-time",
        "discovery-insecure-transport",
        "discovery-cacert",
        "socket-options",
    ],
)
def test_tuning_options_are_accepted_with_a_warning(
    option: str, way: str, monkeypatch: pytest.MonkeyPatch, started: list[ServerConfiguration]
) -> None:
    assert serve_with(way, option, "1", monkeypatch) == 0
    [warning] = started[0].warnings()
    assert warning.startswith(f"--{option.removeprefix('experimental-')} has no effect")
