#!/usr/bin/env python3
"""All that must pass before a release, in parts: release_check.py [PART... | status]

Without an argument each part runs that has not passed at this commit. A part that fails stops no other. The table at
the end says at which commit each part has last passed. release-check.txt keeps that, outside git.

Needs root. Some parts need micromamba, and `advisories` needs GitHub.
"""

import datetime
import os
import shlex
import subprocess
import sys
import time
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[2]
RECORD = Path("tests/lab/release-check.txt")
HEADING = "# The last pass of each part of `make release-check`: its commit, its day and its minutes.\n"
# On two cores each part takes at most this many minutes. Split one that has grown beyond that.
MAX_MINUTES = 30

PARTS = {
    "advisories": "make advisories",
    "ci": ".ci/run",
    "dist": "make test-optimised package-test",
    "doc": "make doc",
    "oldest-rust": "make test-oldest-rust",
    "newcomer": "make test-newcomer",
    "all-1": "make test-all PART=1/2",
    "all-2": "make test-all PART=2/2",
    "epoll": "make test-epoll",
    "full-size": "make test-deliveries test-upgrades",
    "migration": "make test-migration-load",
    "migration-sites": "make test-migration-sites",
    "brute-force": "make test-brute-force",
    "chaos": "make chaos",
    "fuzz": "make fuzz SECONDS=30",
    "simulator": "make sim SEEDS=1000",
    "counts": "make bench-counts",
    "released": "make test-released",
    "other-programs": "make test-other-servers test-thunderbird",
    "nfs": "make test-nfs",
    "ordinary-days": "make test-ordinary-days",
    "director-guide": "make test-director-guide",
    "kubernetes": "make test-kubernetes ONLY='chart compose at-rest control rollout backends delete force-delete'",
    "chart": "make test-kubernetes ONLY='scale-proxies scale-backends typo "
    "rules list-backend fence reinstall released'",
    "platforms": "make test-platforms",
    "reproducible": "make reproducible",
    "install": "make install-test",
    "release": "make release-test",
}


class Pass(NamedTuple):
    """A line of the record."""

    commit: str
    day: str
    minutes: str


def read_record() -> dict[str, Pass]:
    lines = RECORD.read_text().splitlines() if RECORD.exists() else []
    rows = (line.split() for line in lines if line and not line.startswith("#"))
    return {name: Pass(*fields) for name, *fields in rows}


def write_record(record: dict[str, Pass]) -> None:
    lines = (f"{name} {' '.join(record[name])}\n" for name in PARTS if name in record)
    RECORD.write_text(HEADING + "".join(lines))


def is_current(commit: str) -> bool:
    """Whether the files are those of a commit. False for a commit that git does not know."""
    difference = ["git", "diff", "--quiet", commit, "--"]
    return subprocess.run(difference, stderr=subprocess.DEVNULL, check=False).returncode == 0


def can_fetch_advisories() -> bool:
    subprocess.run(["sh", "tests/setup.sh", "tools"], check=True)
    cargo = shlex.split(os.environ.get("CARGO", "cargo"))
    return subprocess.run([*cargo, "deny", "fetch", "db"], check=False).returncode == 0


def run(name: str, commit: str) -> str | None:
    """Runs a part, and records it if it passes. Returns what has happened otherwise."""
    print(f"== {name}: {PARTS[name]}", flush=True)
    if name == "advisories" and not can_fetch_advisories():
        return "unchecked: the database cannot be fetched"
    began = time.monotonic()
    # Without the options of the outer make: its ONLY would select cases of the inner one.
    environment = {key: value for key, value in os.environ.items() if key not in ("MAKEFLAGS", "ONLY")}
    if subprocess.run(shlex.split(PARTS[name]), env=environment, check=False).returncode != 0:
        return "FAILED"
    if not is_current(commit):
        return "passed, but files have changed meanwhile"
    minutes = round((time.monotonic() - began) / 60)
    today = datetime.datetime.now(datetime.UTC).date()
    write_record(read_record() | {name: Pass(commit, today.isoformat(), str(minutes))})
    return None


def describe(last: Pass | None) -> str:
    if last is None:
        return "has never passed"
    where = "this commit" if is_current(last.commit) else "an earlier commit"
    too_long = f", over the limit of {MAX_MINUTES}" if int(last.minutes) > MAX_MINUTES else ""
    return f"passed at {where}, {last.commit}, on {last.day} in {last.minutes} minutes{too_long}"


def main() -> None:
    os.chdir(ROOT)
    names = sys.argv[1:]
    if names == ["status"]:
        names = []
    elif unknown := [name for name in names if name not in PARTS]:
        sys.exit(f"there is no part {unknown[0]}: name status, or some of {' '.join(PARTS)}")
    elif not is_current("HEAD"):
        sys.exit("the files differ from the last commit, so a pass could not be recorded: commit them first")
    elif not names:
        passed = [name for name, last in read_record().items() if is_current(last.commit)]
        names = [name for name in PARTS if name not in passed]
    commit = subprocess.check_output(["git", "rev-parse", "--short=8", "HEAD"], text=True).strip()
    outcomes = {name: run(name, commit) for name in names}
    record = read_record()
    for name in PARTS:
        now = f"{outcomes[name]}; " if outcomes.get(name) else ""
        print(f"{name:16}{now}{describe(record.get(name))}")
    if missing := [name for name, outcome in outcomes.items() if outcome]:
        sys.exit(f"not passed: {' '.join(missing)}")


if __name__ == "__main__":
    main()
