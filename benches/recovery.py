#!/usr/bin/env python3
"""`make bench-recovery`: how fast a tier of five million users recovers, and one of a tenth of that size.

    benches/recovery.py --only 'tenth.*killed'

Each case has a network namespace of its own. The exit status is 1 if a case misses a target. With --record each case
replaces its row in benches/results.md. Needs root, `ip`, `tc`, `ss`, and what tests/setup.sh installs.
"""

import argparse
import pathlib
import re
import subprocess
import sys

import figures
import proxy_rig
import proxy_targets
import sittings
from recovery_failover import DOVECOT, HAPROXY, HOMING, Failover
from recovery_planned import FrozenIdle, Rack, Weights
from recovery_rig import CaseFailed, Programs
from recovery_ring import Scrapes, SlowJoin, Upgrade, Vanish

# 26,000 for each of 200 backends.
USERS = 5_200_000
TENTH = USERS // 10
# Two CPUs carry many proxies only with small tables.
SMALL_TABLE = 100_000
PICTURE = proxy_rig.ROOT / "docs/images/failover.svg"

Case = Failover | Vanish | SlowJoin | Upgrade | Scrapes | Rack | FrozenIdle | Weights


def cases(picture: pathlib.Path | None) -> dict[str, list[Case]]:
    """The cases of each size."""
    return {
        "full": [
            Failover(HOMING, USERS, 1, picture=picture),
            Failover(HOMING, USERS, 1, is_frozen=True),
            Failover(HOMING, USERS, 100),
            Vanish(25, SMALL_TABLE),
            Vanish(48, SMALL_TABLE, is_slow=True),
            SlowJoin(USERS, is_upgrade=True),
            Upgrade(1, USERS),
            Upgrade(3, USERS),
            Scrapes(12, 200),
            Rack(HOMING, USERS, 1200),
            *(Weights(USERS, weight) for weight in (100, 1000)),
        ],
        "tenth": [
            *(Failover(proxy, TENTH, 1) for proxy in (HOMING, DOVECOT, HAPROXY)),
            Failover(HOMING, TENTH, 1, is_frozen=True),
            Failover(HOMING, TENTH, 100),
            Vanish(3, TENTH, is_slow=True),
            SlowJoin(TENTH, is_upgrade=False),
            Upgrade(3, TENTH),
            Upgrade(3, TENTH, has_drain=True),
            Scrapes(12, 20),
            *(Rack(proxy, TENTH, 120) for proxy in (HOMING, DOVECOT)),
            FrozenIdle(TENTH),
        ],
    }


def record(cells: list[str], program: pathlib.Path) -> None:
    """Replaces the row of results.md that has the same size and case. Its last cell says what was measured."""
    page = proxy_rig.RESULTS.read_text()
    start = re.escape(f"| {cells[0]} | {cells[1]} |")
    row = f"| {' | '.join(cells)} | {sittings.release(program)}, {sittings.current(page)} |"
    page, count = re.subn(rf"(?m)^{start}.*$", row, page)
    if count != 1:
        raise CaseFailed(f"benches/results.md has {count} rows for this case: it needs one")
    proxy_rig.RESULTS.write_text(sittings.with_machines(page))


def run(size: str, case: Case, programs: Programs, records: bool) -> list[str]:
    """Prints the result of a case, and returns what is wrong with it."""
    try:
        row = case.run(programs)
        cells = [size, *row.cells.values()]
        print(figures.table(["size", *row.cells], [cells]), end="\n\n", flush=True)
        if records:
            record(cells, programs.homing)
    except subprocess.CalledProcessError as error:
        return [f"{error} {error.stderr}"]
    except (CaseFailed, OSError, subprocess.TimeoutExpired) as error:
        return [str(error)]
    return [f"missed: {target}" for target in row.misses]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--homing", type=pathlib.Path, default=proxy_rig.RELEASE / "homing")
    parser.add_argument("--loadgen", type=pathlib.Path, default=proxy_rig.RELEASE / "loadgen")
    parser.add_argument("--only", default="", help="a pattern for cases such as 'full: 12 of 25 vanish'")
    either = parser.add_mutually_exclusive_group()
    either.add_argument("--beside", type=pathlib.Path, help="another release, as the last proxy of each ring")
    either.add_argument("--record", action="store_true", help="write the rows, and the README's picture")
    options = parser.parse_args()
    programs = Programs(options.homing.resolve(), options.loadgen.resolve(),
                        options.beside and options.beside.resolve())
    chosen = [(size, case) for size, of_size in cases(PICTURE if options.record else None).items()
              for case in of_size if re.search(options.only, f"{size}: {case}")]
    if not chosen:
        parser.error("--only matches no case")
    proxy_rig.descriptors()
    proxy_targets.install()
    print(f"Machine: {figures.machine()}.\n")
    problems = [f"{size}: {case}: {problem}" for size, case in chosen
                for problem in run(size, case, programs, options.record)]
    if problems:
        sys.exit("\n".join(problems))


if __name__ == "__main__":
    main()
