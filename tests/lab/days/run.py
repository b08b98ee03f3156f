"""A site lives through its ordinary days (docs/testing.md). tests/lab/packages/days.sh builds it, and runs this."""

import argparse
import collections
import subprocess
import sys
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))

import checklist
import webmail
from events import EVENTS as SITE_EVENTS
from judge import Event, Seen
from parts.mail_clients import CLIENT_ERRORS
from parts.waiting import Failure, expect
from production import Site

TARGET = Path(__file__).resolve().parents[3] / "target"
EVENTS = [*webmail.ORDINARY, *SITE_EVENTS, *webmail.OUTAGES]
FAILURES = (Failure, subprocess.SubprocessError, *CLIENT_ERRORS)


def live_through(site: Site, event: Event, logs: Path) -> bool:
    """Prints the event's result, and returns whether it has passed."""
    backend = site.backends[event.backend]
    began = time.monotonic()
    try:
        event.happen(site, backend)
        expect(all(host.has_power for host in site.backends), "a backend has lost its power")
        site.settle()
        if strays := site.strays():
            for name in strays:
                site.journal.note(Seen.MOVE, name, "is at the other backend")
            site.place_users()
            site.wait_until_served()
    except FAILURES as failure:
        site.journal.note(Seen.FAULT, event.name, failure)
    site.note_panics()
    observations = site.journal.take()
    lines = (f"{seen.clock} {seen.kind.name} {seen.subject}: {seen.detail}\n" for seen in observations)
    (logs / f"{event.name}.log").write_text("".join(lines))
    faults = event.faults(observations, backend.address, site.residents(backend))
    counts = collections.Counter(seen.kind.value for seen in observations)
    summary = ", ".join(f"{count} {what}" for what, count in counts.items()) or "unnoticed"
    print(f"{'FAILED' if faults else 'ok':7}{event.name:23}{time.monotonic() - began:4.0f} s  {summary}")
    for fault in faults:
        print(f"         {fault}")
    return not faults


def live(site: Site, events: list[Event], logs: Path) -> None:
    site.open()
    failed = []
    for event in events:
        if not live_through(site, event, logs):
            failed.append(event.name)
            site.repair()
            site.place_users()
            site.wait_until_served()
            site.journal.take()
    if failed:
        sys.exit(f"FAILED: {' '.join(failed)}. The logs are in {logs}")
    print(f"{len(events)} events have passed, with {len(site.sender.accepted)} mails")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--events", type=str.split, default=[], help="their names; all by default")
    parser.add_argument("--checklist", action="store_true", help="the site has the last release, and is upgraded")
    parser.add_argument("--mail", type=Path, help="the backends' shared directory")
    parser.add_argument("hosts", nargs="*", metavar="PID ADDRESS", help="without hosts only the names are checked")
    options = parser.parse_args()
    kind_of_site, events, logs = Site, EVENTS, TARGET / "ordinary-days"
    if options.checklist:
        kind_of_site, events, logs = checklist.ReleasedSite, checklist.EVENTS, TARGET / "checklist"
    names = [event.name for event in events]
    if unknown := [name for name in options.events if name not in names]:
        sys.exit(f"there is no event {unknown[0]}: name some of {' '.join(names)}")
    if not options.hosts:
        return
    site = kind_of_site(dict(zip(options.hosts[1::2], options.hosts[::2], strict=True)), options.mail)
    logs.mkdir(parents=True, exist_ok=True)
    for old in logs.glob("*.log"):
        old.unlink()
    try:
        live(site, [event for event in events if event.name in (options.events or names)], logs)
    except FAILURES as failure:
        sys.exit(f"FAILED: the site cannot go on: {failure}. The logs are in {logs}")
    finally:
        for host in (*site.proxies, *site.backends, site.mta, site.balancer):
            (logs / f"{host.address}.log").write_text(host.log())


if __name__ == "__main__":
    main()
