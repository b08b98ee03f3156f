#!/usr/bin/env python3
"""Dovecot's imaptest and mbsync through a proxy that is upgraded again and again: imaptest.py IMAPTEST [SECONDS]

IMAPTEST is the program, which has to be built from https://github.com/dovecot/imaptest. Needs root and
Dovecot 2.3. Backends, proxy and clients run in namespaces of their own, and end with this program.

    HOMING           the program of Homing; without it target/debug/homing
"""

from __future__ import annotations

import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from parts import namespaces
from parts.ports import greeting
from parts.waiting import Wait

BACKENDS = "127.0.0.11-127.0.0.13"
PROXY = "127.0.0.1"
# Seconds until a server must greet, and for imaptest to end behind its time.
PATIENCE = 60.0
MESSAGES = 500

DOVECOT = """
base_dir = {dir}/run
state_dir = {dir}/run
log_path = {dir}/dovecot.log
protocols = imap
listen = 127.0.0.11, 127.0.0.12, 127.0.0.13
ssl = no
disable_plaintext_auth = no
mail_location = maildir:{dir}/mail/%u
mail_max_userip_connections = 1000
login_trusted_networks = 127.0.0.0/8
first_valid_uid = 1
passdb {{
  driver = static
  args = password=secret
}}
userdb {{
  driver = static
  args = uid=mail gid=mail home={dir}/mail/%u
}}
service imap-login {{
  service_count = 0
  client_limit = 1000
}}
service imap {{
  process_limit = 500
}}
"""
HOMING = """
director_mail_servers = "{backends}"
distinct_domainless_names = true
user = "nobody"
ssl_server_cert_file = "{dir}/cert.pem"
ssl_server_key_file = "{dir}/key.pem"

[[listener]]
type = "imap"
address = "{proxy}:143"

[[listener]]
type = "admin"
path = "{dir}/admin"
"""
MBSYNC = """
IMAPStore far
Host {proxy}
User syncer
Pass secret
AuthMechs LOGIN
SSLType STARTTLS
CertificateFile {dir}/cert.pem

MaildirStore near
Path {near}/
Inbox {near}/INBOX

Channel all
Far :far:
Near :near:
Create Near
SyncState *
"""


def upgrade(place: Path, pid: int) -> int:
    """Returns the process that has taken over all sessions."""
    os.kill(pid, signal.SIGUSR2)
    end = time.monotonic() + PATIENCE
    while time.monotonic() < end:
        found = re.findall(r"process (\d+) has taken over \d+ mail session", (place / "homing.log").read_text())
        if found and int(found[-1]) != pid:
            return int(found[-1])
        time.sleep(0.1)
    sys.exit(f"no process has taken over from {pid}")


def sync_through_upgrades(place: Path, pid: int, seconds: int) -> int:
    """mbsync fetches a mailbox, and is held in the middle while the proxy is upgraded. Returns how often."""
    inbox = place / "mail/syncer/new"
    inbox.mkdir(parents=True)
    for number in range(MESSAGES):
        (inbox / f"{number}.test").write_text(f"Subject: {number}\n\n" + f"line of {number}\n" * 500)
    subprocess.run(["chown", "-R", "mail:mail", inbox.parent], check=True)
    end, count = time.monotonic() + seconds, 0
    while time.monotonic() < end:
        near = Path(tempfile.mkdtemp(dir=place))
        (place / "mbsyncrc").write_text(MBSYNC.format(dir=place, proxy=PROXY, near=near))
        command = ["timeout", str(PATIENCE), "mbsync", "-q", "-c", str(place / "mbsyncrc"), "all"]
        with subprocess.Popen(command, start_new_session=True) as mbsync:
            while mbsync.poll() is None and not any(near.glob("INBOX/new/*")):
                time.sleep(0.005)
            os.killpg(mbsync.pid, signal.SIGSTOP)
            try:
                pid = upgrade(place, pid)
            finally:
                os.killpg(mbsync.pid, signal.SIGCONT)
        lines = sum(file.read_text().count("line of") for file in near.glob("INBOX/*/*"))
        if mbsync.returncode != 0 or lines != MESSAGES * 500:
            sys.exit(f"mbsync has ended with {mbsync.returncode}, and has {lines} lines")
        shutil.rmtree(near)
        count += 1
    return count


def mailbox(file: Path) -> None:
    """Messages that the clients append, as a mailbox of type mbox."""
    with file.open("w") as out:
        for number in range(MESSAGES):
            body = "\n".join(
                f"line {line} of {number} " + "x" * (line * number % 70)
                for line in range(number % 90)
            )
            out.write(
                f"From sender@example.org Sat Jan  1 00:00:00 2022\nFrom: sender@example.org\nTo: reader@example.org\n"
                f"Subject: Message {number}\nMessage-ID: <{number}@example.org>\n"
                f"Date: Sat, 01 Jan 2022 00:00:00 +0000\n\n{body}\n\n"
            )


def wait_greeting(address: str) -> None:
    """Exits if no server greets in time."""
    wait = Wait(PATIENCE, 0.1, SystemExit)
    wait.until(f"{address}:143 greets", lambda: greeting(address, 143, timeout=1).startswith(b"* OK"))


def run(program: str, seconds: int, place: Path) -> int:
    """Returns how many errors imaptest has seen."""
    namespaces.ip("link", "set", "lo", "up")
    place.chmod(0o755)
    (place / "mail").mkdir()
    (place / "mail").chmod(0o777)
    mailbox(place / "mbox")
    values = {"dir": place, "backends": BACKENDS, "proxy": PROXY}
    (place / "dovecot.conf").write_text(DOVECOT.format(**values))
    (place / "homing.toml").write_text(HOMING.format(**values))
    certificate = f"openssl req -x509 -nodes -newkey rsa:2048 -subj /CN={PROXY} -keyout key.pem -out cert.pem"
    subprocess.run(certificate.split(), cwd=place, check=True, capture_output=True)
    homing = os.environ.get("HOMING", "target/debug/homing")
    with (place / "homing.log").open("w") as log:
        # The end of the namespace ends both.
        subprocess.Popen(["dovecot", "-F", "-c", place / "dovecot.conf"])
        wait_greeting("127.0.0.13")
        proxy = subprocess.Popen(
            [homing, "run", "--config", place / "homing.toml"], stdout=log, stderr=log
        )
        wait_greeting(PROXY)
    words = [
        f"host={PROXY}",
        "port=143",
        "user=user%d",
        "pass=secret",
        f"mbox={place}/mbox",
        "users=30",
        "clients=20",
    ]
    # It is linked with the libraries of the Dovecot that it was built with.
    environment = {"LD_LIBRARY_PATH": "/usr/lib/dovecot", **os.environ}
    syncs = ThreadPoolExecutor().submit(sync_through_upgrades, place, proxy.pid, seconds)
    done = subprocess.run(
        [program, *words, f"secs={seconds}"],
        env=environment,
        text=True,
        check=False,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        timeout=seconds + PATIENCE,
    )
    errors = [
        line
        for line in done.stdout.splitlines()
        if re.search("error|unexpected|disconnected", line, re.IGNORECASE)
    ]
    print("\n".join(done.stdout.splitlines()[-8:]))
    print("\n".join(errors[:20]))
    failed = [
        line
        for line in (place / "homing.log").read_text().splitlines()
        if " ERROR " in line
    ]
    print("\n".join(failed[:20]))
    print(f"{syncs.result()} upgrades, each in the middle of a run of mbsync")
    print(
        f"imaptest ran for {seconds} s and ended with {done.returncode}: {len(errors)} errors, {len(failed)} of Homing"
    )
    return len(errors) + len(failed) + abs(done.returncode)


def main() -> None:
    """Runs itself once more, in namespaces."""
    if len(sys.argv) not in (2, 3) or not os.access(sys.argv[1], os.X_OK):
        sys.exit(__doc__)
    seconds = int(sys.argv[2]) if len(sys.argv) == 3 else 600
    namespaces.enter()
    with tempfile.TemporaryDirectory(
        prefix="imaptest-", ignore_cleanup_errors=True
    ) as place:
        sys.exit(min(run(sys.argv[1], seconds, Path(place)), 1))


if __name__ == "__main__":
    main()
