"""Attack raftproof and etcd, and print a table.

`python -m tests.server.system.abuse [--systems NAME ...] [ATTACK ...]`
"""

import argparse
import tempfile
from pathlib import Path

from tests.server.system.abuse.attacks import ATTACKS, Scenario
from tests.server.system.abuse.measurement import measure
from tests.server.system.differential import systems

SYSTEMS = {"raftproof": systems.raftproof, "etcd": systems.etcd}


def row(name: str, scenario: Scenario) -> str:
    """Attack a new cluster; return the measurements as a line of the table."""
    with tempfile.TemporaryDirectory() as directory, SYSTEMS[name](scenario.servers, Path(directory)) as system:
        try:
            result = measure(system, scenario)
        except OSError as error:
            return f"{name:10} {type(error).__name__}: {error}"
    answer, _ = result.answers.most_common(1)[0]
    return (
        f"{name:10} {result.undisturbed * 1e3:7.1f} ms {result.attacked * 1e3:9.1f} ms {result.ratio:8.1f} "
        f"{result.peak_bytes >> 20:6} MiB {result.sent_bytes >> 10:10,} KiB  {answer}"
    )


def main() -> None:
    """Run the attacks on the command line, or all."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("attacks", nargs="*", metavar="ATTACK", help=f"any of {', '.join(ATTACKS)}")
    parser.add_argument("--systems", nargs="+", choices=SYSTEMS, default=list(SYSTEMS))
    options = parser.parse_args()
    print(f"{'':10} {'undisturbed':>10} {'attacked':>11} {'ratio':>8} {'memory':>10} {'sent':>14}  answer")
    for name in options.attacks or ATTACKS:
        print(name)
        for system in options.systems:
            print(row(system, ATTACKS[name]), flush=True)


if __name__ == "__main__":
    main()
