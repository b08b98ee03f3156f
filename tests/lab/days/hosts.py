"""The backends and proxies that tests/lab/packages/site.sh has booted, and what can happen to each."""

import contextlib
import ctypes
import json
import os
from collections.abc import Iterator

from parts.host import Host
from parts.waiting import expect

SITE_NETWORK = "10.0.0.0/8"
MAIL_MOUNT = "/srv/mail"
FAN_CLOEXEC, FAN_CLASS_CONTENT = 0x1, 0x4
FAN_MARK_ADD, FAN_MARK_MOUNT = 0x1, 0x10
FAN_OPEN_PERM = 0x10000


class Backend(Host):
    """Its systemd outlives a loss of power. Dovecot and the network do not."""

    has_power = True
    is_running = True
    power_cuts = 0

    def crash(self) -> None:
        """The host falls silent, and closes no connection."""
        self.is_running = False
        self.route("blackhole", SITE_NETWORK)
        self.attempt("systemctl kill --signal=KILL dovecot")
        self.run("systemctl stop dovecot")
        # A lock of a killed process would stop its user for two minutes, whatever Homing does.
        self.attempt(f'grep -ls ":$(hostname)" {MAIL_MOUNT}/*/Maildir/dovecot-uidlist.lock | xargs -r rm')

    def power_off(self) -> None:
        self.crash()
        self.has_power = False
        self.power_cuts += 1

    def boot(self) -> None:
        self.has_power = True
        self.route(SITE_NETWORK, "dev", "cable")
        self.run("systemctl start dovecot")
        self.is_running = True

    def users(self) -> set[str]:
        """The users with an IMAP session, as Dovecot lists them."""
        rows = self.attempt("doveadm who -1").stdout.splitlines()
        return {row.split()[0] for row in rows if " imap " in row}

    @contextlib.contextmanager
    def stalled_mount(self) -> Iterator[None]:
        """Each open of a file on Dovecot's mail mount waits, since nobody answers fanotify's question."""
        master = self.run("systemctl show -P MainPID dovecot").strip()
        mount = bytes(self.path(f"/proc/{master}/root{MAIL_MOUNT}"))
        libc = ctypes.CDLL(None, use_errno=True)
        group = libc.fanotify_init(FAN_CLOEXEC | FAN_CLASS_CONTENT, os.O_RDONLY)
        expect(group >= 0, f"fanotify_init: {os.strerror(ctypes.get_errno())}")
        try:
            status = libc.fanotify_mark(group, FAN_MARK_ADD | FAN_MARK_MOUNT, ctypes.c_uint64(FAN_OPEN_PERM), -1, mount)
            expect(status == 0, f"fanotify_mark: {os.strerror(ctypes.get_errno())}")
            yield
        finally:
            os.close(group)


class Proxy(Host):
    def health(self) -> list[dict]:
        """The rows of `homing backend health`, or none if the proxy does not answer."""
        return json.loads(self.attempt("homing backend health --json").stdout or "[]")

    def check(self, backend: Backend, name: str) -> dict:
        rows = (row for row in self.health() if (row["address"], row["check"]) == (backend.address, name))
        return next(rows, {})
