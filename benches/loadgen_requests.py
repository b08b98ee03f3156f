#!/usr/bin/env python3
"""What each kind of request costs the generator, beside Homing in the same run, and a delivery beside smtp-source.

The backends are real Dovecots. All CPU time of a command counts, with its start and its report. Needs root.
"""

import argparse
import dataclasses
import pathlib
import resource
import statistics
import subprocess
import sys

import day_site
import figures
import proxy_deliveries
import proxy_rig
from day_site import USERS, Site
from proxy_rig import Running

SIZE, MAILS, SENDERS = 10_000, 5000, 4


@dataclasses.dataclass(frozen=True)
class Case:
    """A run of loadgen with `count` requests."""

    name: str
    kinds: list[str]
    count: int
    options: str


def closed_loop(name: str, kind: str, count: int) -> Case:
    return Case(name, [kind], count, f"--lookups={count} --connections={SENDERS} --warm-up=0")


LMTP = closed_loop("delivery of 10 KB by LMTP", "lmtp", MAILS)
# Those that leave mail come last, since a full mailbox slows the backends.
CASES = [
    closed_loop("login with TLS, and EXAMINE", "imaps", 500),
    Case("delivery, and its notices at two devices", ["imaps", "lmtp"], 500,
         "--devices=2 --connections=40 --storm=0 --watch=5 --mail-rate=100 --relaxed --delete"),
    closed_loop("submission of 10 KB with STARTTLS", "submission-starttls", 300),
    LMTP,
]


def microseconds(command: list[str], proxy: Running, count: int) -> tuple[float, float]:
    """The CPU time of a command and of the proxy, for each of `count` requests."""
    def used() -> float:
        usage = resource.getrusage(resource.RUSAGE_CHILDREN)
        return usage.ru_utime + usage.ru_stime

    own, proxys = used(), proxy_deliveries.cpu(proxy)
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        sys.exit(f"{command} has failed:\n{done.stdout}{done.stderr[-2000:]}")
    return (used() - own) / count * 1e6, (proxy_deliveries.cpu(proxy) - proxys) / count * 1e6


def row(name: str, other: str, pairs: list[tuple[float, float]], limit: float) -> list[object]:
    ratios = [own / theirs for own, theirs in pairs]
    own, theirs = (f"{statistics.median(column):.0f} µs" for column in zip(*pairs, strict=True))
    return [name, own, f"{other}: {theirs}", figures.spread(ratios), limit, figures.verdict(ratios, limit)]


def measure(site: Site, proxy: Running, rounds: int) -> list[list[object]]:
    # Past Homing, or a submitted mail would count twice there.
    day_site.Mta.proxy = day_site.BACKENDS[0]
    smtp_source = ["taskset", "-c", "0", "smtp-source", "-L", "-d", f"-s{SENDERS}", f"-m{MAILS}", f"-l{SIZE}",
                   "-Mloadgen.invalid", "-fbench@example.org", f"-t{USERS[0]}", f"{proxy.address}:24"]
    rows, beside = [], []
    for case in CASES:
        pairs = []
        for _ in range(rounds):
            pairs.append(microseconds(site.command("run", proxy, case.kinds, case.options), proxy, case.count))
            if case is LMTP:
                beside.append((pairs[-1][0], microseconds(smtp_source, proxy, MAILS)[0]))
        rows.append(row(case.name, "Homing", pairs, 1))
    return [*rows, row(LMTP.name, "smtp-source", beside, 0.5)]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--homing", type=pathlib.Path, default=proxy_rig.DIST / "homing")
    parser.add_argument("--loadgen", type=pathlib.Path, default=proxy_rig.RELEASE / "loadgen")
    parser.add_argument("--rounds", type=int, default=6)
    options = parser.parse_args()
    with day_site.site(options.homing, options.loadgen) as site, site.proxy(site.homing()) as proxy:
        rows = measure(site, proxy, options.rounds)
    print(figures.table(["CPU time", "loadgen", "beside", "ratio", "at most", "reached"], rows))


if __name__ == "__main__":
    main()
