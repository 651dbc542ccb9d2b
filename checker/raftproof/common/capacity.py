"""Measure the cores and the memory that this process may use, and decide how many workers they can support.

A container sees all the cores and memory of its host. Its real limits are those of its control groups (cgroups); see
https://docs.kernel.org/admin-guide/cgroup-v2.html.
"""

import math
import mmap
import os
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path, PurePosixPath

from raftproof.common.files import MIB

if sys.platform == "win32":
    import psutil

WORKER_BYTES = 400 * MIB
"""The minimum memory to allow for each worker process. Python and its libraries alone need half of it."""

OWN_CGROUPS = Path("/proc/self/cgroup")
CGROUP_ROOT = Path("/sys/fs/cgroup")


def default_workers() -> int:
    """Return one worker for each available core, or fewer if a worker would get less than WORKER_BYTES of memory."""
    return workers_within(default_memory(), available_cores())


def workers_within(memory: int | None, wanted: int, worker_bytes: int = WORKER_BYTES) -> int:
    """Return how many of the wanted workers fit into `memory` bytes, but at least one. None means no limit."""
    fitting = wanted if memory is None else memory // worker_bytes
    return max(1, min(wanted, fitting))


def available_cores() -> int:
    """Return the number of cores that this process may use, according to its CPU affinity and its CPU quota."""
    cores = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1
    for group in cgroup_folders("cpu"):
        match read_limits(group / "cpu.max") or read_limits(group / "cpu.cfs_quota_us", group / "cpu.cfs_period_us"):
            case [quota, period]:
                cores = min(cores, math.ceil(quota / period))
    return cores


def default_memory() -> int | None:
    """Return three quarters of the memory of this machine or container, in bytes; None if it is unknown."""
    if sys.platform == "win32":
        size = psutil.virtual_memory().total
    elif hasattr(os, "sysconf"):
        size = os.sysconf("SC_PHYS_PAGES") * mmap.PAGESIZE
    else:
        return None
    for group in cgroup_folders("memory"):
        size = min([size, *read_limits(group / "memory.max", group / "memory.high", group / "memory.limit_in_bytes")])
    return size * 3 // 4


def cgroup_folders(controller: str) -> Iterator[Path]:
    """Yield the folders of this process's cgroup and of its ancestors, whose limits apply as well.

    Some of the folders may not exist, because a container often has its own cgroup mounted as the root.
    """
    with suppress(OSError, ValueError):
        for line in os.fsdecode(OWN_CGROUPS.read_bytes()).splitlines():
            _, controllers, name = line.split(":", 2)
            # Version 1 has a hierarchy for each controller. Version 2 has a single one, and names no controller.
            if not controllers or controller in controllers.split(","):
                root = CGROUP_ROOT / controller if controllers else CGROUP_ROOT
                group = PurePosixPath(name.lstrip("/"))
                yield from (root / folder for folder in (group, *group.parents))


def read_limits(*files: Path) -> list[int]:
    """Return the limits that the given cgroup files contain, skipping missing files and "max" or -1 (no limit)."""
    words: list[bytes] = []
    for file in files:
        with suppress(OSError):
            words += file.read_bytes().split()
    return [int(word) for word in words if word.isdigit() and int(word) > 0]


def peak_memory() -> int:
    """Return the greatest resident memory of this process so far, in bytes; 0 if it is unknown."""
    if sys.platform == "win32":
        return psutil.Process().memory_info().peak_wset
    try:
        import resource
    except ImportError:
        return 0
    peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    return peak if sys.platform == "darwin" else peak * 1024


def used_memory() -> int:
    """Return the resident memory of this process in bytes; on a Unix without /proc, its peak.

    Limits use this and not the peak, so that memory that was used only for compiling does not count.
    """
    if sys.platform == "win32":
        return psutil.Process().memory_info().rss
    try:
        with open("/proc/self/statm", encoding="ascii") as pages:
            return int(pages.read().split()[1]) * mmap.PAGESIZE
    except OSError:
        return peak_memory()
