#!/usr/bin/env python3
"""`make bench`: measures Homing beside Dovecot's director, and writes its part of benches/results.md.

    benches/bench.py [--rounds 10] [--seconds 2] [--nice -10] [--part "Beside Dovecot"]

Needs root, Dovecot 2.3, two CPUs, and what `make bench` builds before.
Ends with status 1, and leaves the old results, if anything could not be measured.
"""

import argparse
import functools
import json
import os
import pathlib
import statistics
import sys
import tempfile
import textwrap

import figures
import join
import memory
import ring
import side_by_side as single
import sittings

ROOT = pathlib.Path(__file__).resolve().parent.parent
RESULTS = ROOT / "benches" / "results.md"
FIRST, APART = "## The director\n", "## Measured apart\n"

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
NEW_LIMIT, NEW_BYTES = 0.25, 28
JOINED, JOIN_RATE = 1_000_000, 5_000
MEMORY_USERS = [1_000_000, 10_000_000]
# The same for all directors of a ring that share a CPU.
RING_LIMIT = 0.25
RING_SIZES, SMALL_RATE = [2, 4, 5], 10_000  # besides the usual one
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


def new_users(options):
    """Runs in which nobody is known at the beginning, by target."""
    load = ["--connections", "16", "--in-flight", "32"]
    runs = {"dovecot": [], "homing": []}
    start = {
        "dovecot": lambda directory: single.start_dovecot(directory, options.target_cpu),
        "homing": lambda directory: single.start_homing(directory, options.target_cpu,
                                                        options.homing),
    }
    for number in range(options.rounds):
        for name in runs:
            print(f"round {number + 1}: {options.new_users:,} new users: {name}", file=sys.stderr)
            with tempfile.TemporaryDirectory(prefix="bench-") as directory:
                directory = pathlib.Path(directory)
                directory.chmod(0o755)
                target = start[name](directory)
                try:
                    runs[name].append(single.drive(target, "new", load, options, directory))
                finally:
                    target.stop()
    return runs


def new_table(runs):
    mine, theirs = ([single.cpu(run) for run in runs[name]] for name in ("homing", "dovecot"))
    memory = {name: statistics.median(run["target"]["bytes_per_new_user"] for run in runs[name])
              for name in runs}
    ratios = figures.ratios(mine, theirs)
    rows = [
        ["CPU a lookup", f"{statistics.median(theirs):.2f} µs", f"{statistics.median(mine):.2f} µs",
         figures.spread(ratios), NEW_LIMIT, figures.verdict(ratios, NEW_LIMIT)],
        ["bytes a user", f"{memory['dovecot']:.0f}", f"{memory['homing']:.1f}", "", NEW_BYTES,
         "yes" if memory["homing"] <= NEW_BYTES else "**no**"],
    ]
    return figures.table(["", "Dovecot", "Homing", "ratio", "at most", "reached"], rows)


def ring_options(options, **more):
    return argparse.Namespace(**{**vars(options), "users": ring.USERS, "seconds": ring.SECONDS, **more})


def ring_table(results):
    ratios = figures.ratios(*([run["cpu"] for run in results[name]] for name in ("homing", "dovecot")))
    print(f"the ring takes at most {RING_LIMIT} of Dovecot's: {figures.verdict(ratios, RING_LIMIT)}", file=sys.stderr)
    return f"{ring.table(results)}\n\n{ring.parts_table(results)}"


def ring_sizes(options):
    tables = []
    for directors in RING_SIZES:
        results = ring.measure(ring_options(options, directors=directors, rate=SMALL_RATE, rounds=2))
        tables.append(f"{directors} directors:\n\n{ring.table(results)}")
    return "\n\n".join(tables)


def options_target():
    return os.environ.get("CARGO_TARGET_DIR", ROOT / "target")


def parts(options):
    """What measures each part and returns its text, by title and in order."""
    cases = functools.cache(lambda: keep(options, single.measure(options, CASES)))
    rings = functools.cache(lambda: ring.measure(ring_options(options, rounds=ring.ROUNDS)))
    joined = {"users": JOINED, "rounds": options.knob_rounds, "rate": JOIN_RATE, "seconds": 3.0}
    joined |= {"dovecot": False, "tls": False}
    joining = argparse.Namespace(**{**vars(options), **joined})
    return {
        "Beside Dovecot": lambda: director_table(cases()),
        f"{options.new_users:,} new users, 16 x 32": lambda: new_table(new_users(options)),
        f"A ring of {options.directors}, all logins at one of them, {options.rate:,} a second, "
        "summed over the directors": lambda: ring_table(rings()),
        f"Rings of other sizes, {SMALL_RATE:,} logins a second": lambda: ring_sizes(options),
        f"A director joins a ring with {JOINED:,} users, {JOIN_RATE:,} logins a second at a neighbour":
            lambda: join.table(join.measure(joining)),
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
    parser.add_argument("--knob-rounds", type=int, default=3, help="runs of a join")
    parser.add_argument("--seconds", type=float, default=1.0, help="measured time of one run")
    parser.add_argument("--new-users", type=int, default=2_000_000)
    parser.add_argument("--rate", type=int, default=40_000, help="logins a second into the ring")
    parser.add_argument("--directors", type=int, default=3)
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
    page = again(options, measures) if options.part else whole(options, measures)
    RESULTS.write_text(sittings.with_machines(page))
    print(page)


def section(title, text):
    print(f"## {title}\n\n{text}\n", file=sys.stderr)
    return f"## {title}\n\n{figures.for_the_page(text)}\n\n"


def again(options, measures):
    """The page with some parts measured anew."""
    page = RESULTS.read_text()
    for title in options.part:
        if f"## {title}\n" not in page:
            sys.exit(f"{RESULTS} has no part {title!r} yet: leave --part out")
    for title in options.part:
        start = page.index(f"## {title}\n")
        end = page.index("\n## ", start) + 1
        about = wrapped(f"{options.rounds} rounds. {sittings.origin(page, pathlib.Path(options.homing))}")
        page = page[:start] + section(title, f"{about}\n{measures[title]()}") + page[end:]
    return page


def whole(options, measures):
    before = figures.load()
    sections = [section(title, measure()) for title, measure in measures.items()]
    head = wrapped(f"""{FIRST}
These sections are about Homing behind Dovecot's login processes. A case such as 16 x 32 has 16 connections with 32
lookups in flight on each. The null relay copies bytes and does nothing else.

`make bench` writes from here down to [Measured apart](#measured-apart). It has {options.rounds} rounds of
{options.seconds:g} s, all targets of a case in turns in each. Figures are medians; behind them in brackets is
where the median lies with 95 % confidence (order statistics, from six rounds on). CPU time is that of the
director's process for each lookup, director and generator on a CPU each.

{sittings.origin(RESULTS.read_text(), pathlib.Path(options.homing))}
Processes that ran or wanted to: {before:.1f} before, {figures.load():.1f} after;
with more than two or three the CPUs were shared, and only the ratios say something.
""")
    # The proxy's sections come first. What other programs have measured is kept by hand.
    page = RESULTS.read_text()
    return page.partition(FIRST)[0] + head + "\n" + "".join(sections) + "".join(page.partition(APART)[1:])


if __name__ == "__main__":
    main()
