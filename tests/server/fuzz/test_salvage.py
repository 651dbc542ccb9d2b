"""For any damage, a salvage is refused, or gives a directory that loads and has a history that the server once had."""

from pathlib import Path
from random import Random

import pytest

from raftserver.node.errors import DiskError
from raftserver.node.salvage import salvage
from raftserver.node.storage.inspection import inspected
from raftserver.torture.simulated.power_loss_filesystem import MemoryFileSystem
from tests.server.node.storage.directories import opened
from tests.server.node.storage.histories import COPY, PATH, Life, commands_in, contents
from tests.support.sizes import sized


def random_life(random: Random) -> Life:
    life = Life(segment_bytes=random.choice([300, 1000, 1 << 20]))
    life.append(2)
    for _ in range(random.randrange(40)):
        kind = random.choices(["append", "commit", "elect", "snapshot", "compact", "install"], [12, 4, 4, 2, 2, 1])[0]
        if kind == "append":
            life.append(random.randint(1, 3))
        elif kind == "commit":
            life.commit(random.randint(life.commit_index, len(life.log)))
        elif kind == "elect":
            life.elect()
            life.append(random.randint(1, 3), after=random.randint(life.commit_index, len(life.log)))
        elif kind == "snapshot":
            life.take_snapshot()
        elif kind == "compact":
            life.compact()
        else:
            life.install(random.randint(1, 5))
    life.close()
    return life


def damage(random: Random, system: MemoryFileSystem) -> None:
    paths = sorted(contents(system, PATH))
    segments = [path for path in paths if path.endswith(".wal")]
    path = random.choice(segments if segments and random.random() < 0.6 else paths)
    data = system.content(path)
    start = random.randint(0, len(data))
    end = min(len(data), start + random.choice([1, 1, 20, 200]))
    other = system.content(random.choice(segments or paths))
    source = random.randint(0, len(other))
    damaged = random.choice(
        [
            data[:start],
            data[:start] + bytes(len(data) - start),
            data[:start] + bytes(byte ^ 0xFF for byte in data[start:end]) + data[end:],
            data[:start] + bytes(end - start) + data[end:],
            data[:start] + data[end:],
            data[:start] + other[source : source + end - start] + data[end:],  # a misdirected write
            None,
        ]
    )
    if damaged is None:
        system.remove(path)
    else:
        system.put(path, damaged)


def loads(system: MemoryFileSystem, path: Path) -> bool:
    try:
        opened(path, system=system).close()
    except DiskError:
        return False
    return True


def check(seed: int) -> str:
    """Damage a random directory, and check all claims about it; return the kind of the outcome."""
    random = Random(seed)
    life = random_life(random)
    system = life.system
    for _ in range(random.choice([1, 1, 2, 4])):
        damage(random, system)
    before = contents(system, PATH)
    with inspected(PATH, system) as found:
        if found.log.last_index:
            salvage(found, COPY, "alone", system)
        else:
            with pytest.raises(DiskError, match="nothing in /data can be saved"):
                salvage(found, COPY, "alone", system)
    assert contents(system, PATH) == before
    if found.log.last_index:
        saved = commands_in(system, COPY)
        final = life.histories[-1]
        assert len(saved) == found.log.last_index
        assert any(history[: len(saved)] == saved for history in life.histories)
        assert found.may_have_replaced_entries or final[: len(saved)] == saved
        assert not found.is_complete or saved == final
    if found.identity and found.members:  # otherwise, an empty directory would be created anew
        assert loads(system, PATH) == (not found.damage)
    if not found.log.last_index:
        return "nothing"
    return "complete" if found.is_complete else "partial" if found.knows_last_term else "snapshot"


@pytest.mark.slow
@pytest.mark.parametrize("seeds", sized([60], plus=[10_000]))
def test_any_damage(seeds: int) -> None:
    assert {check(seed) for seed in range(seeds)} == {"nothing", "complete", "partial", "snapshot"}
