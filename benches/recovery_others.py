"""The proxies whose failover recovery.py compares with Homing's. Each is a single one, with the interface of `Tier`."""

import contextlib
import itertools
import pathlib
import re
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator

import recovery_rig
from proxy_rig import DEBIAN
from recovery_rig import Site, wait_until

ADDRESS = "10.1.0.1"
# As Homing's default check has them.
CHECK_SECONDS, FALL = 10, 3
DOVECOT = """
base_dir = {folder}
state_dir = {folder}-state
log_path = {folder}.log
protocols = imap
listen = {address}
ssl = no
disable_plaintext_auth = no
director_mail_servers = {backends}
default_vsz_limit = 8G
passdb {{
  driver = static
  args = proxy=y nopassword=y
}}
service director {{
  unix_listener login/director {{
    mode = 0666
  }}
  fifo_listener login/proxy-notify {{
    mode = 0666
  }}
  unix_listener director-authreply {{
    mode = 0600
  }}
}}
service ipc {{
  unix_listener ipc {{
    user = dovecot
  }}
}}
service imap-login {{
  executable = imap-login director
  service_count = 0
  process_min_avail = 1
  process_limit = 1
  client_limit = 3000
}}
"""
HAPROXY = f"""
global
    nbthread 1
    maxconn 9000
listen imap
    bind {ADDRESS}:143
    balance roundrobin
    timeout connect 5s
    timeout check 5s
    timeout client 1h
    timeout server 1h
    option redispatch
    option tcp-check
    tcp-check expect string OK
    default-server check inter {CHECK_SECONDS}s fall {FALL} on-marked-down shutdown-sessions
"""


def greets(address: str) -> bool:
    with contextlib.suppress(OSError), socket.create_connection((address, 143), 5) as connection:
        return connection.recv(100).startswith(b"* OK")
    return False


class DovecotDirector:
    """Dovecot 2.3's director and login process. `down` acts as poolmon does."""

    def __init__(self, site: Site) -> None:
        self.site, self.addresses, self.folder = site, [ADDRESS], site.folder / "director"
        self.config = site.write("dovecot.conf", DOVECOT.format(folder=self.folder, address=ADDRESS,
                                                                backends=" ".join(site.backends)))
        self.doveadm = ["doveadm", "-c", str(self.config), "director"]
        self.failures = dict.fromkeys(site.backends, 0)
        site.start("dovecot", "dovecot", "-F", "-c", self.config)
        wait_until("Dovecot greets", lambda: greets(ADDRESS))
        self.next_check = time.monotonic() + CHECK_SECONDS

    def place(self, users: int) -> Iterator[tuple[str, str]]:
        return recovery_rig.place_users(self.folder / "director-authreply", users)

    def down(self) -> set[str]:
        if time.monotonic() >= self.next_check:
            self.next_check = time.monotonic() + CHECK_SECONDS
            for backend in self.site.backends:
                self.check(backend)
        return {backend for backend, failures in self.failures.items() if failures == FALL}

    def check(self, backend: str) -> None:
        if self.failures[backend] == FALL:
            return
        self.failures[backend] = 0 if greets(backend) else self.failures[backend] + 1
        if self.failures[backend] == FALL:
            self.run("down", backend)
            self.site.start("flush", *self.doveadm, "flush", backend)

    def run(self, *words: str) -> str:
        return subprocess.run([*self.doveadm, *words], check=True, capture_output=True, text=True, timeout=60).stdout

    def users(self) -> dict[str, int]:
        return {row[0]: int(row[-1]) for row in map(str.split, self.run("status").splitlines()) if row[-1].isdigit()}

    def drain(self, rack: list[str], _within: int) -> subprocess.Popen[bytes]:
        return self.flush(rack, 0)

    def refill(self, rack: list[str], _within: int) -> subprocess.Popen[bytes]:
        return self.flush(rack, 100)

    def flush(self, rack: list[str], weight: int) -> subprocess.Popen[bytes]:
        for backend in rack:
            self.run("update", backend, str(weight))
        return self.site.start("command", *self.doveadm, "flush", "all")


class Haproxy:
    """HAProxy as a TCP relay. It tries another backend when one refuses the connection."""

    def __init__(self, site: Site) -> None:
        self.site, self.addresses = site, [ADDRESS]
        folder = pathlib.Path(site.enter_context(tempfile.TemporaryDirectory(prefix="bench-", dir=DEBIAN / "tmp")))
        servers = "".join(f"    server {backend} {backend}:143\n" for backend in site.backends)
        (folder / "haproxy.cfg").write_text(HAPROXY + servers)
        site.start("haproxy", "chroot", DEBIAN, "haproxy", "-db", "-f", f"/tmp/{folder.name}/haproxy.cfg")
        wait_until("HAProxy relays a greeting", lambda: greets(ADDRESS))

    def place(self, users: int) -> Iterator[tuple[str, str]]:
        """HAProxy knows no users, so any share of them stands for those of a backend."""
        return zip(recovery_rig.names(range(users)), itertools.cycle(self.site.backends))

    def down(self) -> set[str]:
        return set(re.findall(r"Server imap/(\S+) is DOWN", self.site.log("haproxy")))
