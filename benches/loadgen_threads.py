#!/usr/bin/env python3
"""The generator's own CPU time for a login at the mock backends, with one thread and with two, in turns.

The loop is closed: an open one spins between logins, so its CPU time says nothing. Needs root.
"""

import argparse
import json
import pathlib
import statistics
import subprocess
import sys
import tempfile

import proxy_rig

MAX_RATIO = 1.1
# One interval. Each thread encodes a histogram for each interval, however few logins a slow machine has in it.
SECONDS = 3


def microseconds(loadgen: pathlib.Path, target: str, threads: int) -> float:
    with tempfile.NamedTemporaryFile() as result:
        subprocess.run([loadgen, "run", f"--target={target}", f"--threads={threads}", "--connections=256", "--tls-any",
                        "--no-mailbox", "--backend-mark=backend=", "--warm-up=0.1", f"--seconds={SECONDS}",
                        f"--interval={SECONDS}", f"--json={result.name}"], check=True, capture_output=True)
        return float(json.load(result)["generator"]["cpu_us_per_lookup"])


def compare(loadgen: pathlib.Path, target: str, rounds: int) -> float:
    """Prints the medians, and returns that of the ratios."""
    one, two = [], []
    for _ in range(rounds):
        one.append(microseconds(loadgen, target, 1))
        two.append(microseconds(loadgen, target, 2))
    ratio = statistics.median(second / first for first, second in zip(one, two, strict=True))
    print(f"{target}: {statistics.median(one):.1f} µs a login with one thread, "
          f"{statistics.median(two):.1f} µs with two, ratio {ratio:.2f}")
    return ratio


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--loadgen", type=pathlib.Path, default=proxy_rig.RELEASE / "loadgen")
    parser.add_argument("--rounds", type=int, default=10)
    options = parser.parse_args()
    targets = [f"imap:{proxy_rig.BACKENDS[0]}:143", f"imaps:{proxy_rig.BACKENDS[0]}:993"]
    with proxy_rig.backends(options.loadgen):
        worst = max(compare(options.loadgen, target, options.rounds) for target in targets)
    if worst > MAX_RATIO:
        sys.exit(f"a login costs more than {MAX_RATIO} times as much with two threads")


if __name__ == "__main__":
    main()
