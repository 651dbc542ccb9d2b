"""Files that `serve --config-file` reads."""

from raftserver.etcd.server.config.options import configuration_of, options_in, options_of
from raftserver.node.errors import ConfigurationError
from tests.support.fuzzing import fuzz

SAMPLES = (
    b"""name: s1
data-dir: /tmp/s1
initial-cluster: s1=http://10.0.0.1:2380,s2=http://10.0.0.2:2380
listen-peer-urls: http://10.0.0.1:2380
listen-client-urls: http://10.0.0.1:2379,http://[::1]:2379
heartbeat-interval: 100
election-timeout: 1000
log-level: warn
""",
    b'{"name": "s2", "client-cert-auth": false, "snapshot-count": 10000, "trace": "\\u0041"}',
    b"&a name: !!str 2026-12-17\n? data-dir\n: >\n  directory\ntrace: |\n  file\ninitial-cluster-token: 'x'\n",
)


def read(content: bytes) -> None:
    configuration_of(options_of(options_in(content, "file"), "file"))


def test_configuration() -> None:
    fuzz(read, SAMPLES, (ConfigurationError,))
