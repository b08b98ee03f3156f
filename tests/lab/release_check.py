#!/usr/bin/env python3
"""The checks that take longer than CI: release_check.py gate | periodic [PART... | status]

gate      All that must pass before a release. It always runs whole. Its labs run side by side, and their output is in
          target/release-check.
periodic  The other long proofs. Without a part, each runs that has not passed with today's code. release-check.txt
          keeps the last pass of each, outside git.

A part that fails stops no other. Needs root. Some parts need micromamba, and `advisories` needs GitHub.
"""

import datetime
import os
import shlex
import shutil
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import IO, NamedTuple

ROOT = Path(__file__).resolve().parents[2]
RECORD = Path("tests/lab/release-check.txt")
HEADING = "# The last pass of each part of `make periodic-check`: its commit, its day and its minutes.\n"
# An edit of these files voids no periodic pass. After an edit of a recipe, name the part that runs it.
PAGES = (":!*.md", ":!docs")
PASSED, FAILED, UNCHECKED = "passed", "FAILED", "unchecked: the database cannot be fetched"

GATE_FILES = Path("target/release-check")
# Copies, since the package is built again while labs install it. The manual's command needs such names.
CI_DEB, OPTIMISED_DEB = GATE_FILES / "homing_ci.deb", GATE_FILES / "homing_optimised.deb"
LOG_TAIL = 60

# The optimised build begins with what CI leaves of the CPUs. `optimised` then shows any failure of it.
EARLY_BUILD = "nice -n 19 make optimised"
# Labs mostly wait. The groups run side by side, and the parts of a group in their order. These begin after CI, while
# the optimised program is linked, which takes one CPU for a quarter of an hour.
EARLY_LABS = [
    {"ordinary-days": f"make test-ordinary-days DEB={CI_DEB}"},
    {"released": "make test-released"},
]
OPTIMISED_LABS = [
    {"director-guide": f"make test-director-guide DEB={OPTIMISED_DEB}"},
    {"packages": "make package-test", "ansible": f"make test-ansible DEB={OPTIMISED_DEB}"},
]
PERIODIC = {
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
    "other-programs": "make test-other-servers test-thunderbird",
    "nfs": "make test-nfs",
    "kubernetes": "make test-kubernetes ONLY='chart compose at-rest control rollout backends delete force-delete'",
    "chart": "make test-kubernetes ONLY='scale-proxies scale-backends typo "
    "rules list-backend fence reinstall released'",
    "platforms": "make test-platforms",
    "release": "make release-test",
    "reproducible": "make reproducible",
    "install": "make install-test",
}


class Pass(NamedTuple):
    """A line of the record."""

    commit: str
    day: str
    minutes: str


class Result(NamedTuple):
    """How a part has ended."""

    outcome: str
    minutes: int


def minutes_since(began: float) -> int:
    return round((time.monotonic() - began) / 60)


def architecture() -> str:
    return subprocess.check_output(["dpkg", "--print-architecture"], text=True).strip()


def read_record() -> dict[str, Pass]:
    lines = RECORD.read_text().splitlines() if RECORD.exists() else []
    rows = (line.split() for line in lines if line and not line.startswith("#"))
    return {name: Pass(*fields) for name, *fields in rows}


def write_record(record: dict[str, Pass]) -> None:
    lines = (f"{name} {' '.join(record[name])}\n" for name in PERIODIC if name in record)
    RECORD.write_text(HEADING + "".join(lines))


def has_files_of(commit: str, *ignored: str) -> bool:
    """Whether the files are those of a commit. False for a commit that git does not know."""
    difference = ["git", "diff", "--quiet", commit, "--", ".", *ignored]
    return subprocess.run(difference, stderr=subprocess.DEVNULL, check=False).returncode == 0


def current_commit(*ignored: str) -> str:
    if subprocess.check_output(["git", "status", "--porcelain", "--", ".", *ignored]):
        sys.exit("the files differ from the last commit, so a result would fit no commit: commit them first")
    return subprocess.check_output(["git", "rev-parse", "--short=8", "HEAD"], text=True).strip()


def can_fetch_advisories() -> bool:
    subprocess.run(["sh", "tests/setup.sh", "tools"], check=True)
    cargo = shlex.split(os.environ.get("CARGO", "cargo"))
    return subprocess.run([*cargo, "deny", "fetch", "db"], check=False).returncode == 0


def run(name: str, command: str, output: IO[str] | None = None) -> Result:
    """Runs a part. Without a file its output is shown."""
    print(f"== {name}: {command}", flush=True)
    if name == "advisories" and not can_fetch_advisories():
        return Result(UNCHECKED, 0)
    began = time.monotonic()
    # Without the options of the outer make: its ONLY would select cases of the inner one.
    environment = {key: value for key, value in os.environ.items() if key not in ("MAKEFLAGS", "ONLY")}
    status = subprocess.run(shlex.split(command), env=environment, stdout=output, stderr=output, check=False).returncode
    return Result(FAILED if status else PASSED, minutes_since(began))


def run_group(labs: dict[str, str]) -> dict[str, Result]:
    """Each lab writes to a file, whose end is shown if it fails."""
    results = {}
    for name, command in labs.items():
        log = GATE_FILES / f"{name}.log"
        with log.open("w") as output:
            results[name] = run(name, command, output)
        is_failed = results[name].outcome == FAILED
        tail = log.read_text(errors="replace").splitlines()[-LOG_TAIL:] if is_failed else []
        print("\n".join([*tail, f"== {name}: {results[name].outcome}, see {log}"]), flush=True)
    return results


def build_package(name: str, command: str, copy: Path) -> dict[str, Result]:
    """Runs a part that leaves a package. After a failure there is no copy, since the package may be of other code."""
    result = run(name, command)
    if result.outcome == PASSED:
        [package] = Path("target/packages").glob(f"homing_*_{architecture()}.deb")
        shutil.copy(package, copy)
    return {name: result}


def run_gate() -> dict[str, Result]:
    results = {"advisories": run("advisories", "make advisories")}
    early_build = subprocess.Popen(shlex.split(EARLY_BUILD), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    with early_build, ThreadPoolExecutor(len(EARLY_LABS) + len(OPTIMISED_LABS)) as pool:
        results |= build_package("ci", ".ci/run", CI_DEB)
        groups = [pool.submit(run_group, labs) for labs in EARLY_LABS]
        results |= build_package("optimised", "make test-optimised deb", OPTIMISED_DEB)
        groups += [pool.submit(run_group, labs) for labs in OPTIMISED_LABS]
        for group in groups:
            results |= group.result()
    return results


def gate() -> None:
    commit, began = current_commit(), time.monotonic()
    # Before CI, which would take a missing `target` for its own and move it away at its end.
    shutil.rmtree(GATE_FILES, ignore_errors=True)
    GATE_FILES.mkdir(parents=True)
    results = run_gate()
    for name, (outcome, minutes) in results.items():
        print(f"{name:16}{minutes:3} min  {outcome}")
    print(f"{'all':16}{minutes_since(began):3} min")
    if failed := [name for name, result in results.items() if result.outcome == FAILED]:
        sys.exit(f"failed: {' '.join(failed)}")
    if not has_files_of(commit):
        sys.exit(f"files have changed meanwhile, so the results do not fit {commit}: repeat the run")
    is_unchecked = results["advisories"].outcome == UNCHECKED
    print(f"{commit} has passed" + (", but its advisories are unchecked: run make advisories" if is_unchecked else ""))


def describe(last: Pass | None) -> str:
    if last is None:
        return "has never passed"
    code = "today's code" if has_files_of(last.commit, *PAGES) else "earlier code"
    return f"passed with {code}, {last.commit}, on {last.day} in {last.minutes} minutes"


def run_periodic(name: str, commit: str) -> bool:
    """Runs a part, and records it if it passes."""
    outcome, minutes = run(name, PERIODIC[name])
    if outcome != PASSED:
        return False
    if not has_files_of(commit, *PAGES):
        print(f"{name} has passed, but the code has changed meanwhile")
        return False
    today = datetime.datetime.now(datetime.UTC).date()
    write_record(read_record() | {name: Pass(commit, today.isoformat(), str(minutes))})
    return True


def periodic(names: list[str]) -> None:
    failed = []
    if names != ["status"]:
        if unknown := [name for name in names if name not in PERIODIC]:
            sys.exit(f"there is no part {unknown[0]}: name status, or some of {' '.join(PERIODIC)}")
        commit = current_commit(*PAGES)
        passed = [name for name, last in read_record().items() if has_files_of(last.commit, *PAGES)]
        due = names or [name for name in PERIODIC if name not in passed]
        failed = [name for name in due if not run_periodic(name, commit)]
    record = read_record()
    for name in PERIODIC:
        print(f"{name:16}{'NOT PASSED; ' if name in failed else ''}{describe(record.get(name))}")
    if failed:
        sys.exit(f"not passed: {' '.join(failed)}")


def main() -> None:
    os.chdir(ROOT)
    match sys.argv[1:]:
        case ["gate"]:
            gate()
        case ["gate", *_]:
            sys.exit("the gate always runs whole. For a single long proof use make periodic-check ONLY=PART")
        case ["periodic", *names]:
            periodic(names)
        case _:
            sys.exit(__doc__)


if __name__ == "__main__":
    main()
