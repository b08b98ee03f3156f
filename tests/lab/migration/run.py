#!/usr/bin/env python3
"""Migrates untidy sites between real Dovecots, and judges each mailbox as its user's clients see it.

A seed stands for one site, and declares the outcome for each user. Only foreign mail, shared folders and old Maildirs
may stop a user. No mail may be gone then, and the printed remedy must work.

Needs root and `tests/setup.sh`. Everything runs in namespaces of its own, and ends with this program.

    HOMING               the program; without it target/debug/homing
    HOMING_DOVECOT_24    the root of a system with another Dovecot 2.4
"""

import argparse
import poplib
import subprocess
import sys
import time
import traceback
from dataclasses import replace
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))

import isolation
from clients import Rejected
from generator import MAILDIR_USER, USERS, draw_site
from parts.waiting import Void
from plan import DOMAIN, SitePlan
from servers import Servers, start
from trial import Trial

# Lines of a backend's errors that a failed seed prints. A full disk causes hundreds.
SHOWN_ERRORS = 40


def seed_list(text: str) -> list[int]:
    seeds: list[int] = []
    for part in text.split(","):
        first, _, last = part.partition("-")
        span = range(int(first), int(last or first) + 1)
        if not span:
            raise ValueError(part)
        seeds += span
    return seeds


def narrowed(plan: SitePlan, name: str) -> SitePlan:
    """The site with only this user, and the one who shares a folder with that user."""
    users = tuple(user for user in plan.users if name in (user.name, user.guest, user.host))
    return replace(plan, users=users, maildirs=tuple(user for user in plan.maildirs if user.name == name))


def print_evidence(plan: SitePlan, servers: Servers) -> None:
    print(plan)
    for run in servers.proxy.history:
        if "migrate" in run.arguments:
            print(run)
    for side, backend in (("old", servers.old), ("new", servers.new)):
        if errors := backend.errors().splitlines():
            print(f"the last errors of the {side} backend:", *errors[-SHOWN_ERRORS:], sep="\n  ")


def passes(plan: SitePlan, keep: Path | None) -> bool:
    began = time.monotonic()
    with start(plan) as servers:
        trial = Trial(plan, servers)
        try:
            trial.run()
        except (OSError, Rejected, Void, poplib.error_proto, subprocess.SubprocessError):
            trial.faults.append(traceback.format_exc())
        if trial.faults:
            print_evidence(plan, servers)
        if trial.faults and keep:
            site = servers.proxy.directory.parent
            keep.mkdir(parents=True, exist_ok=True)
            subprocess.run(["cp", "--archive", "--remove-destination", site, keep], check=False)
    print(f"{'FAILED' if trial.faults else 'ok'}: {plan.title} ({time.monotonic() - began:.1f} s)")
    for fault in trial.faults:
        print(f"  * {fault}")
    return not trial.faults


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seeds", type=seed_list, required=True, help="such as 1-50, or 3,7,10-12")
    parser.add_argument("--user", choices=(*USERS, MAILDIR_USER), help="leave out the other users of each site")
    parser.add_argument("--describe", action="store_true", help="only print the sites and their declared outcomes")
    parser.add_argument("--keep", type=Path, metavar="DIRECTORY", help="copy the files of failed sites there")
    options = parser.parse_args()
    plans = [draw_site(seed) for seed in options.seeds]
    if options.user:
        plans = [narrowed(plan, f"{options.user}@{DOMAIN}") for plan in plans]
    if options.describe:
        print(*plans, sep="\n")
        return
    isolation.enter()
    failed = [str(plan.seed) for plan in plans if not passes(plan, options.keep)]
    if failed:
        sys.exit(f"{len(failed)} of {len(plans)} failed: --seeds {','.join(failed)}")


if __name__ == "__main__":
    main()
