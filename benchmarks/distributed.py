"""The time of `raftproof mutants` on Ray with one worker and with two, start-up included.

python -m benchmarks.distributed
"""

import subprocess
import sys
import time


def seconds(workers: int) -> float:
    began = time.monotonic()
    command = [sys.executable, "-m", "raftproof", "mutants", f"--ray=local:{workers}"]
    subprocess.run(command, stdout=subprocess.DEVNULL, check=True)
    return time.monotonic() - began


if __name__ == "__main__":
    two, one = seconds(2), seconds(1)  # in this order, a first compilation cannot improve the ratio
    print(f"one worker {one:.0f} s, two workers {two:.0f} s: {one / two:.2f} times as fast")
