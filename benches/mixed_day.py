#!/usr/bin/env python3
"""`make bench-day`: loadgen's mixed day before two real Dovecots, through Homing, nginx and Dovecot's proxy.

    benches/mixed_day.py [--only day,controls,search] [--record]

`day` and `search` draw the sheets of loadgen/README.md. `controls` shows that a dropped mail, a doubled one and a round
robin each fail a run. No part may change the mail that was in the mailboxes before. Needs root and two CPUs.
"""

import argparse
import imaplib
import pathlib
import subprocess
import sys

import day_site
import proxy_rig
from day_site import BACKENDS, USERS, FaultyBackend, Site

ALL_KINDS = ["imaps", "lmtp", "submission-starttls"]
DAY = ("--devices=2 --connections=400 --storm=20 --watch=30 --mail-rate=20 --mail-size=4000,10000,10000,200000 "
       "--backend-mark=backend= --delete --relaxed")
SHORT_DAY = ("--devices=2 --connections=40 --storm=1 --watch=2 --mail-rate=20 --mail-timeout=3 "
             "--backend-mark=backend= --delete --relaxed")
SEARCH = ("--devices=2 --connections=100 --storm=2 --watch=3 --mail-rate=50 --delete --relaxed "
          "--fail-if=delivery-p99>250ms")
# One of them is flagged as deleted, so that a plain EXPUNGE or CLOSE would remove it.
OTHER_MAIL = [(None, b"Subject: unread\r\n\r\ntext\r\n"), (r"(\Seen \Flagged)", b"Subject: read\r\n\r\ntext\r\n"),
              (r"(\Deleted)", b"Subject: deleted\r\n\r\ntext\r\n"),
              (None, b"X-Loadgen: 0123456789abcdef0123456789abcdef 1\r\n\r\nof another run\r\n")]


def session(user: str) -> imaplib.IMAP4:
    imap = imaplib.IMAP4(BACKENDS[0], timeout=60)
    imap.login(user, "secret")
    return imap


def add_other_mail() -> None:
    for user in USERS:
        with session(user) as imap:
            for flags, message in OTHER_MAIL:
                imap.append("INBOX", flags or "()", '"01-Jan-2020 00:00:00 +0000"', message)
            # The first SELECT of any client takes the flag \Recent.
            imap.select()


def mailboxes() -> dict[str, object]:
    """UID, flags and text of each mail."""
    found: dict[str, object] = {}
    for user in USERS:
        with session(user) as imap:
            if imap.select(readonly=True)[1] == [b"0"]:
                sys.exit(f"the mailbox of {user} is empty")
            found[user] = imap.fetch("1:*", "(UID FLAGS BODY.PEEK[])")
    return found


def draw(site: Site, verb: str, kinds: list[str], options: str, sheet: pathlib.Path) -> None:
    results = []
    for target in site.contenders():
        with site.proxy(target) as proxy:
            done = site.run(verb, proxy, kinds, options)
        print(f"== {target.name}\n{done.stdout}")
        if done.returncode:
            sys.exit(f"the run through {target.name} has failed\n{done.stderr[-2000:]}")
        results.append((site.folder / "result.json").rename(site.folder / f"{target.name}.json"))
    subprocess.run([site.loadgen_program, "plot", "-o", sheet, *results], check=True)
    print(sheet)


def controls(site: Site) -> None:
    """The first has no fault, and must pass."""
    faulty = site.homing(f"lmtp_backend_port = {day_site.FAULTY_PORT}\n")
    for name, target, copies, errors in [
        ("no fault", faulty, 1, []),
        ("a backend drops a mail", faulty, 0, ["acknowledged mails missing from their mailbox: 1"]),
        ("a backend doubles a mail", faulty, 2, ["mails that appeared twice: 1"]),
        ("a round robin", site.round_robin(), 1, ["other backend: "]),
    ]:
        FaultyBackend.copies[:] = [copies]
        with site.proxy(target) as proxy:
            done = site.run("run", proxy, ["imaps", "lmtp"], SHORT_DAY)
        found = [line.removeprefix("ERROR ") for line in done.stdout.splitlines() if line.startswith("ERROR ")]
        print(f"{name}: exit code {done.returncode}, {found}")
        is_found = len(found) == len(errors) and all(map(str.startswith, found, errors))
        if not is_found or done.returncode != len(errors):
            sys.exit(f"expected {errors}\n{done.stdout}{done.stderr[-2000:]}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--homing", type=pathlib.Path, default=proxy_rig.DIST / "homing")
    parser.add_argument("--loadgen", type=pathlib.Path, default=proxy_rig.RELEASE / "loadgen")
    parser.add_argument("--only", default="day,controls,search")
    parser.add_argument("--record", action="store_true", help="replace the sheets of loadgen/README.md")
    options = parser.parse_args()
    folder = proxy_rig.ROOT / ("loadgen" if options.record else "target")
    parts = {"day": lambda site: draw(site, "run", ALL_KINDS, DAY, folder / "day.svg"), "controls": controls,
             "search": lambda site: draw(site, "search", ["imaps", "lmtp"], SEARCH, folder / "rates.svg")}
    if unknown := set(options.only.split(",")) - set(parts):
        parser.error(f"no such part: {', '.join(unknown)}; there are: {', '.join(parts)}")
    with day_site.site(options.homing, options.loadgen) as site:
        add_other_mail()
        before = mailboxes()
        for name in options.only.split(","):
            parts[name](site)
            if mailboxes() != before:
                sys.exit(f"{name} has changed other mail, or left its own")
            print(f"{name}: the {len(USERS) * len(OTHER_MAIL)} other mails are unchanged")


if __name__ == "__main__":
    main()
