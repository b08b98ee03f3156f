#!/usr/bin/env python3
"""`make bench`: measures Homing beside Dovecot's director, and writes its part of benches/results.md.

    benches/bench.py [--rounds 10] [--seconds 2] [--nice -10] [--part "Beside Dovecot"]

Needs root, Dovecot 2.3, two CPUs, and what `make bench` builds before.
Ends with status 1, and leaves the old results, if anything could not be measured.
"""

import argparse
import json
import os
import pathlib
import statistics
import sys
import textwrap

import figures
import memory
import side_by_side as single
import sittings

ROOT = pathlib.Path(__file__).resolve().parent.parent
RESULTS = ROOT / "benches" / "results.md"

# Homing's share of Dovecot's CPU time for each lookup, at most. The last case is about its p99.
LIMITS = {
    "16 x 32": 0.17,
    "16 x 1": 0.68,
    "1000 x 4": 0.42,
    "connection per login, 16": 0.7,
    "authreply 16 x 32": 0.2,
    "open loop, 150,000/s": None,
}
P99_CASE = "open loop, 150,000/s"
MEMORY_USERS = [1_000_000, 10_000_000]
# The new users are no case of these runs: they want a director that knows nobody.
CASES = [case for case in single.CASES if case[1] != "new"]


def of(results, case, name, get):
    return [get(run) for run in results.get((case, name), [])]


def p99(run):
    return run["latency"]["p99"]


def director_table(results):
    head = ["case", "Dovecot", "null relay", "Homing", "null relay / Dovecot", "Homing / Dovecot", "at most",
            "reached", "p99 Dovecot", "p99 Homing"]
    rows = []
    middle = lambda values: f"{statistics.median(values):.2f} µs" if values else ""
    for case, _, _ in CASES:
        mine, theirs, floors = (of(results, case, name, single.cpu)
                                for name in ("homing", "dovecot", "null relay"))
        ratios, limit = figures.ratios(mine, theirs), LIMITS[case]
        late = [single.milliseconds(statistics.median(of(results, case, name, p99))) if case != P99_CASE else ""
                for name in ("dovecot", "homing")]
        floor_ratios = figures.ratios(floors, theirs) if floors else []
        rows.append([case, middle(theirs), middle(floors), middle(mine),
                     figures.spread(floor_ratios) if floors else "", figures.spread(ratios), limit or "",
                     figures.verdict(ratios, limit, floor_ratios) if limit else "", *late])
    mine, theirs, floors = (of(results, P99_CASE, name, p99)
                            for name in ("homing", "dovecot", "null relay"))
    ratios, floor_ratios = figures.ratios(mine, theirs), figures.ratios(floors, theirs)
    late = [figures.spread([value / 1000 for value in values]) + " ms" for values in (theirs, floors, mine)]
    rows.append([f"p99 of {P99_CASE}", *late, figures.spread(floor_ratios, "{:.3f}"), figures.spread(ratios, "{:.3f}"),
                 "", "", "", ""])
    return figures.table(head, rows)


def options_target():
    return os.environ.get("CARGO_TARGET_DIR", ROOT / "target")


def parts(options):
    """What measures each part and returns its text, by title and in order."""
    return {
        "Beside Dovecot": lambda: director_table(keep(options, single.measure(options, CASES))),
        "Memory of users": lambda: memory.table(options.binaries, MEMORY_USERS),
    }


def keep(options, results):
    """Writes every run in full beside what cargo builds, and returns them."""
    runs = [{"case": case, "target": name, "runs": runs} for (case, name), runs in results.items()]
    path = pathlib.Path(options_target()) / "bench.json"
    path.write_text(json.dumps(runs))
    print(f"all runs are in {path}", file=sys.stderr)
    return results


def arguments():
    target = pathlib.Path(options_target())
    parser = argparse.ArgumentParser(description=__doc__.split("\n")[0])
    parser.add_argument("--rounds", type=int, default=10)
    parser.add_argument("--seconds", type=float, default=1.0, help="measured time of one run")
    parser.add_argument("--target-cpu", type=int, default=0)
    parser.add_argument("--generator-cpu", type=int, default=1)
    parser.add_argument("--nice", type=int, default=0,
                        help="below 0 on a machine that does other work")
    parser.add_argument("--binaries", type=pathlib.Path, default=target / "release",
                        help="where homing, loadgen and the relays are")
    parser.add_argument("--part", metavar="TITLE", action="append",
                        help="measure only this part again, and leave the others; can be repeated")
    parser.set_defaults(no_dovecot=False, uring=False)
    options = parser.parse_args()
    options.homing = str(options.binaries / "homing")
    return options


def wrapped(text):
    """The same paragraphs in lines of at most 120 columns."""
    wrapper = textwrap.TextWrapper(120, break_long_words=False, break_on_hyphens=False)
    return "\n\n".join(wrapper.fill(part) for part in text.strip().split("\n\n")) + "\n"


def main():
    options = arguments()
    if os.cpu_count() < 2 or options.target_cpu == options.generator_cpu:
        sys.exit("the director and the generator need a CPU each")
    try:
        os.nice(options.nice)
    except OSError as error:
        sys.exit(f"--nice {options.nice}: {error}; below 0 needs root")
    measures = parts(options)
    unknown = [title for title in options.part or [] if title not in measures]
    if unknown:
        sys.exit(f"no part {unknown[0]!r}; there are: " + "; ".join(measures))
    page = again(options, measures)
    RESULTS.write_text(sittings.with_machines(page))
    print(page)


def section(title, text):
    print(f"## {title}\n\n{text}\n", file=sys.stderr)
    return f"## {title}\n\n{figures.for_the_page(text)}\n\n"


def again(options, measures):
    """The page with the chosen parts measured anew, or all."""
    page = RESULTS.read_text()
    for title in options.part or measures:
        start = page.index(f"## {title}\n")
        end = page.index("\n## ", start) + 1
        runs = f"{options.rounds} rounds" if title == "Beside Dovecot" else "One run"
        about = wrapped(f"{runs}. {sittings.origin(page, pathlib.Path(options.homing))}")
        page = page[:start] + section(title, f"{about}\n{measures[title]()}") + page[end:]
    return page


if __name__ == "__main__":
    main()
