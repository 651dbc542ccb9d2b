"""During attacks, other clients are served, memory is bounded, and no server stops.

`python -m tests.server.system.abuse` prints the measurements, and etcd's for comparison.
"""

from pathlib import Path

import pytest

from tests.server.system.abuse.attacks import ATTACKS
from tests.server.system.abuse.measurement import measure
from tests.server.system.differential import systems
from tests.support.sizes import sized

pytestmark = pytest.mark.slow

MAX_LATENCY_RATIO = 5
"""A polite client's latency during an attack, relative to its undisturbed latency."""

MEASUREMENTS = 5

MAX_MEMORY_BYTES = 300 * 2**20


@pytest.mark.parametrize("name", sized([*ATTACKS][:1], ATTACKS))
def test_a_polite_client_is_served(name: str, tmp_path: Path) -> None:
    """A slow server is slow each time. Other load can disturb some measurements: it slows down caches and cores."""
    scenario = ATTACKS[name]
    with systems.raftproof(scenario.servers, tmp_path) as system:
        for _ in range(MEASUREMENTS):
            result = measure(system, scenario, iterations=sized(1, 3))
            if result.ratio <= MAX_LATENCY_RATIO:
                break
    assert result.ratio <= MAX_LATENCY_RATIO, result
    assert result.peak_bytes < MAX_MEMORY_BYTES, result
