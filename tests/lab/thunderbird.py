#!/usr/bin/env python3
"""Real Thunderbird in IDLE at Homing's mail proxy, through a move and an upgrade: thunderbird.py [plain|compress]...

Needs root, and what `tests/setup.sh thunderbird` installs. Backends, proxy and Thunderbird run in namespaces of their
own, with no network but loopback, and end with this program. The backends' logs show what Thunderbird has fetched.

    HOMING           the program of Homing; without it target/debug/homing
"""

from __future__ import annotations

import base64
import ctypes
import json
import os
import re
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from imaptest import PATIENCE, PROXY, wait_greeting
from parts.namespaces import ip
from parts.waiting import Wait

BACKENDS = ("127.0.0.11", "127.0.0.12")
MODES = ("plain", "compress")
# Seconds from a delivery to its FETCH.
FETCH_LIMIT = 5.0
# Seconds without a command after which Thunderbird is in IDLE. Under COMPRESS the wake-up line needs a silence too.
SETTLED = 6.0

wait_until = Wait(PATIENCE, 0.05, SystemExit).until

DOVECOT = """
base_dir = {dir}/run-{address}
state_dir = {dir}/run-{address}
log_path = {dir}/{address}.log
log_debug = event=imap_command_finished
mail_debug = yes
protocols = imap
listen = {address}
ssl = no
disable_plaintext_auth = no
mail_location = maildir:{dir}/mail
mail_plugins = zlib
login_trusted_networks = 127.0.0.0/8
first_valid_uid = 1
protocol imap {{
  mail_plugins = $mail_plugins imap_zlib
}}
passdb {{
  driver = static
  args = password=secret
}}
userdb {{
  driver = static
  args = uid=mail gid=mail home={dir}/mail
}}
"""
HOMING = """
director_mail_servers = "{backends}"
distinct_domainless_names = true
user = "nobody"

[[listener]]
type = "imap"
address = "{proxy}:143"

[[listener]]
type = "admin"
path = "{dir}/admin"
"""
# One account. How Thunderbird looks for mail is left at its defaults: IDLE, and a check every ten minutes.
PREFERENCES = {
    "mail.accountmanager.accounts": "account1",
    "mail.accountmanager.defaultaccount": "account1",
    "mail.account.account1.server": "server1",
    "mail.account.account1.identities": "id1",
    "mail.identity.id1.useremail": "ann@example.org",
    "mail.server.server1.type": "imap",
    "mail.server.server1.hostname": PROXY,
    "mail.server.server1.port": 143,
    "mail.server.server1.userName": "ann",
    "mail.server.server1.login_at_startup": True,
    "mail.shell.checkDefaultClient": False,
    "mailnews.start_page.enabled": False,
    "datareporting.policy.dataSubmissionEnabled": False,
    # With loopback alone it would go offline.
    "network.manage-offline-status": False,
    "offline.autoDetect": False,
    "network.dns.disabled": True,
}


class Item(ctypes.Structure):
    """Bytes as NSS takes them."""

    _fields_ = (("type", ctypes.c_uint), ("data", ctypes.c_void_p), ("length", ctypes.c_uint))


def make_profile(profile: Path, compresses: bool) -> None:
    """An account with a saved password. Thunderbird reads only passwords that NSS has encrypted for this profile."""
    profile.mkdir()
    preferences = {**PREFERENCES, "mail.server.server1.use_compress_deflate": compresses}
    lines = (f"user_pref({json.dumps(name)}, {json.dumps(value)});\n" for name, value in preferences.items())
    (profile / "user.js").write_text("".join(lines))
    nss = ctypes.CDLL("libnss3.so")
    nss.PK11_GetInternalKeySlot.restype = ctypes.c_void_p
    if nss.NSS_InitReadWrite(f"sql:{profile}".encode()) != 0:
        sys.exit(f"NSS cannot make a key database in {profile}")
    nss.PK11_InitPin(ctypes.c_void_p(nss.PK11_GetInternalKeySlot()), None, b"")

    def encrypted(text: bytes) -> str:
        plain, result = Item(0, ctypes.cast(text, ctypes.c_void_p), len(text)), Item()
        if nss.PK11SDR_Encrypt(ctypes.byref(Item()), ctypes.byref(plain), ctypes.byref(result), None) != 0:
            sys.exit("NSS cannot encrypt the password")
        return base64.b64encode(ctypes.string_at(result.data, result.length)).decode()

    login = {
        "id": 1,
        "guid": "{00000000-0000-4000-8000-000000000001}",
        "hostname": f"imap://{PROXY}",
        "httpRealm": f"imap://{PROXY}",
        "formSubmitURL": None,
        "usernameField": "",
        "passwordField": "",
        "encryptedUsername": encrypted(b"ann"),
        "encryptedPassword": encrypted(b"secret"),
        "encType": 1,
    }
    (profile / "logins.json").write_text(json.dumps({"nextId": 2, "version": 3, "logins": [login]}))


class Site:
    """Two backends with one mail store, the proxy, and Thunderbird. The end of the namespace ends them."""

    def __init__(self, place: Path, compresses: bool) -> None:
        self.place, self.delivered = place, 0
        self.program = os.environ.get("HOMING", "target/debug/homing")
        place.chmod(0o755)
        for name in ("", "new", "cur", "tmp"):
            (place / "mail" / name).mkdir()
            (place / "mail" / name).chmod(0o777)
        for address in BACKENDS:
            (place / f"{address}.conf").write_text(DOVECOT.format(dir=place, address=address))
            subprocess.Popen(["dovecot", "-F", "-c", place / f"{address}.conf"])
            wait_greeting(address)
        (place / "homing.toml").write_text(HOMING.format(dir=place, backends=" ".join(BACKENDS), proxy=PROXY))
        self.homing = self.start("homing", self.program, "run", "--config", str(place / "homing.toml"))
        wait_greeting(PROXY)
        self.deliver()
        make_profile(place / "profile", compresses)
        self.start("xvfb", "Xvfb", ":1", "-nolisten", "tcp", "-nolisten", "unix", "-nolock")
        wait_until("Xvfb listens", lambda: "/X1" in Path("/proc/net/unix").read_text())
        variables = (f"HOME={place}", "DISPLAY=:1")
        self.start("thunderbird", "env", *variables, "thunderbird", "--no-remote", "--profile", f"{place}/profile")

    def start(self, name: str, *command: str) -> subprocess.Popen[bytes]:
        """Starts a program, with a log of this name."""
        with (self.place / f"{name}.log").open("w") as log:
            return subprocess.Popen(command, stdout=log, stderr=log)

    def log(self, name: str) -> str:
        """The log of a program, or of the backend at this address."""
        return (self.place / f"{name}.log").read_text(errors="replace")

    def deliver(self) -> None:
        """Adds a message. Its UID is the number of messages."""
        self.delivered += 1
        file = self.place / "mail/tmp" / f"{int(time.time())}.{self.delivered}.test"
        file.write_text(f"From: ben@example.org\nSubject: Message {self.delivered}\n\nHello.\n")
        file.rename(self.place / "mail/new" / file.name)

    def has_fetched(self, backend: str) -> bool:
        """Whether this backend has sent the newest message's header."""
        fetch = rf"Command finished: UID fetch (\d+[:,])?{self.delivered}\b.*BODY"
        return re.search(fetch, self.log(backend), re.IGNORECASE) is not None

    def settle(self, backend: str) -> None:
        """Waits until Thunderbird sends no more commands."""
        for _ in range(int(PATIENCE / SETTLED)):
            before = self.log(backend)
            time.sleep(SETTLED)
            if self.log(backend) == before:
                return
        sys.exit("Thunderbird does not become idle")


def connections(backend: str) -> list[str]:
    """The proxy's ends of its connections to a backend."""
    listed = subprocess.check_output(["ss", "-Htn", "state", "established", "dst", f"{backend}:143"], text=True)
    return sorted(line.split()[2] for line in listed.splitlines())


def run(place: Path, mode: str) -> None:
    """Exits at the first failure."""
    site = Site(place, mode == "compress")
    wait_until("Thunderbird fetches the first message", lambda: any(map(site.has_fetched, BACKENDS)), 3 * PATIENCE)
    old, new = sorted(BACKENDS, key=site.has_fetched, reverse=True)
    site.settle(old)
    if ("Command finished: COMPRESS" in site.log(old)) != (mode == "compress"):
        sys.exit(f"{mode}: Thunderbird has chosen otherwise")

    subprocess.run([site.program, "move", "ann", new, "-a", place / "admin"], check=True, stdout=subprocess.DEVNULL)
    site.deliver()
    took = wait_until("the new backend sends the new message", lambda: site.has_fetched(new), FETCH_LIMIT)
    print(f"{mode}: after a move the new message is fetched in {took:.1f} s", flush=True)

    site.settle(new)
    before = connections(new)
    site.homing.send_signal(signal.SIGUSR2)
    wait_until("the old process ends", lambda: site.homing.poll() is not None)
    site.deliver()
    took = wait_until("a message is fetched after the upgrade", lambda: site.has_fetched(new), FETCH_LIMIT)
    if not before or connections(new) != before:
        sys.exit(f"{mode}: the upgrade has replaced the connections {before} by {connections(new)}")
    print(f"{mode}: after an upgrade it is fetched in {took:.1f} s, over the same connections {before}")


def main() -> None:
    """Runs itself once more for each mode, in namespaces."""
    modes = sys.argv[1:] or list(MODES)
    if not set(modes) <= set(MODES):
        sys.exit(__doc__)
    if os.environ.get("INSIDE") != "yes":
        unshare = ["unshare", "--net", "--pid", "--mount-proc", "--fork", "--kill-child", "env", "INSIDE=yes"]
        sys.exit(max(abs(subprocess.call([*unshare, sys.executable, sys.argv[0], mode])) for mode in modes))
    ip("link", "set", "lo", "up")
    with tempfile.TemporaryDirectory(prefix="thunderbird-", ignore_cleanup_errors=True) as place:
        try:
            run(Path(place), modes[0])
        except SystemExit:
            for log in sorted(Path(place).glob("*.log")):
                print(f"---- {log.name}", *log.read_text(errors="replace").splitlines()[-15:], sep="\n")
            raise


if __name__ == "__main__":
    main()
