"""The production example with a fence command, an armed storage check, users, and monitoring."""

import itertools
import json
import ssl
import struct
import time
import urllib.request
from pathlib import Path

import controllers
import crowd
from clients import MTA, Sender, User
from hosts import MAIL_MOUNT, Backend, Proxy
from judge import Journal, Seen
from page_blocks import block
from parts.host import QUIET, Host, wait_until
from parts.mail_clients import repeat
from parts.waiting import Failure

CONFIG = "/etc/homing/homing.toml"
PASSDB = "/etc/dovecot/users"
# Dovecot caches no passwd-file. So a second passdb reads the system's accounts, which have no mail user at first.
SYSTEM_PASSDB = "/etc/passwd"
CACHED_PASSDBS = ("passdb {\n  driver = passwd\n}\n", "passdb passwd {\n}\n")
AUTH_CACHE = "auth_cache_size = 1M\nauth_cache_negative_ttl = 0\n"
# The storage check has a CA file of its own, which a renewal can forget.
CHECK_CA = "/etc/homing/check-ca.pem"
TRUST_AS_LOGINS_DO = f"install -m 644 /etc/homing/backend.pem {CHECK_CA}"
ALERTS = "http://10.5.0.2:9090/api/v1/alerts"
YEAR = 365 * 24 * 3600


class Site:
    def __init__(self, init_pids: dict[str, str], storage: Path) -> None:
        self.proxies = [Proxy(address, pid) for address, pid in init_pids.items() if address.startswith("10.1.")]
        self.backends = [Backend(address, pid) for address, pid in init_pids.items() if address.startswith("10.2.")]
        self.mta = Host(MTA, init_pids[MTA])
        self.balancer = Host("10.4.0.2", init_pids["10.4.0.2"])
        self.monitor = Host("10.5.0.2", init_pids["10.5.0.2"])
        self.admin = self.proxies[0]
        self.journal = Journal()
        self.tls = ssl.create_default_context(cafile=self.admin.path("/tmp/ca.pem"))
        self.users = [User(number, self.tls, self.journal) for number in range(12)]
        self.sender = Sender(self.users, storage)
        self._next_proxy = itertools.cycle(self.proxies)
        self._unknown_in_a_row = 0
        self._alerts: set[tuple[str, str]] = set()
        self._lost_mail: set[tuple[str, str]] = set()

    def open(self) -> None:
        self.balancer.route("local", "198.51.100.0/24", "dev", "lo")
        self.mta.run("postconf smtpd_peername_lookup=no; postfix reload")
        for backend in self.backends:
            self._prepare_backend(backend)
        controllers.serve(self.backends, self.journal)
        self.prepare_proxies()
        wait_until("the tier is sound", self.is_sound)
        self.place_users()
        # HAProxy takes two checks, 2 s apart, to use a proxy again.
        time.sleep(5)
        for user in self.users:
            user.start()
            time.sleep(0.3)
        repeat(self.sender.send, 1, self.journal.note_crash)
        repeat(self._watch_status, 1, self.journal.note_crash)
        repeat(self._watch_alerts, 5, self.journal.note_crash)
        self.wait_until_served()
        # No event has caused what was seen so far.
        self.journal.take()

    def _prepare_backend(self, backend: Backend) -> None:
        names = [user.name for user in self.users] + crowd.NAMES
        accounts = "".join(f"{name}:{{PLAIN}}secret:8:8::{MAIL_MOUNT}/{name}\n" for name in names)
        backend.append(PASSDB, accounts)
        cached = CACHED_PASSDBS[self.backends.index(backend)]
        backend.append("/etc/dovecot/dovecot.conf", AUTH_CACHE + cached)
        drop_in = block("docs/guides/nfs.md", "ini", "RequiresMountsFor").replace("/srv/nfs4", MAIL_MOUNT)
        backend.write(drop_in.split()[1], drop_in)
        backend.write("/etc/fstab", f"/srv/export {MAIL_MOUNT} none bind 0 0\n")
        # From here on only the drop-in mounts the mail. As on a real host, Dovecot's unit sees each unmount.
        backend.run(f"""systemctl stop dovecot
            mount --bind --mkdir {MAIL_MOUNT} /srv/export
            umount {MAIL_MOUNT}
            mount --make-shared /
            systemctl daemon-reload
            systemctl start dovecot""")

    def prepare_proxies(self) -> None:
        for proxy in self.proxies:
            self.install_fence_command(proxy)
            self._arm_storage_check(proxy)
        self._age_proxies()

    def install_fence_command(self, proxy: Proxy) -> None:
        proxy.write("/usr/sbin/fence_ipmilan", controllers.AGENT, 0o755)
        proxy.write("/usr/local/sbin/fence-backend", block("docs/guides/nfs.md", "bash", "fence_ipmilan"), 0o755)
        for host in (11, 12):
            proxy.write(f"/etc/homing/fence/10.2.0.{host}", f"ip=10.9.0.{host}\n", 0o644)
        proxy.edit(CONFIG, "[[", block("docs/guides/nfs.md", "toml", "health_fence_command") + "[[")

    def _arm_storage_check(self, proxy: Proxy) -> None:
        proxy.edit(CONFIG, "failover = false\n", "")
        own_ca = f'tls_ca = "{CHECK_CA}"\ntls_name = "backend.example.org"\n'
        proxy.edit(CONFIG, 'name = "storage"\n', f'name = "storage"\n{own_ca}')
        # As on the page for three proxies. At the default interval a restart fails the check only sometimes.
        proxy.edit(CONFIG, 'protocol = "imap"\n', 'protocol = "imap"\ninterval = "5 s"\n')
        proxy.run(f"{TRUST_AS_LOGINS_DO}; homing reload")

    def _age_proxies(self) -> None:
        """Adds a year of uptime, and keeps the date. The jump ends all leases, so it comes before the users."""
        for proxy in self.proxies:
            proxy.run("grep -q clock-offsets /proc/$(systemctl show -P MainPID homing)/maps")
        for proxy in self.proxies:
            with proxy.path("/opt/clock-offsets").open("r+b") as offsets:
                offsets.write(struct.pack("qq", -YEAR, YEAR))
        has_noticed = "journalctl -u homing | grep -q 'the lease has expired'"
        wait_until("the lease has expired", lambda: self.admin.attempt(has_noticed).returncode == 0)

    def _watch_status(self) -> None:
        """Pages as docs/operate/monitoring.md says: on 2, and on 3 from all proxies."""
        proxy = next(self._next_proxy)
        status = proxy.status()
        self._unknown_in_a_row = 0 if status.returncode in (*QUIET, 2) else self._unknown_in_a_row + 1
        if status.returncode == 2 or self._unknown_in_a_row >= len(self.proxies):
            self.journal.note(Seen.PAGE, proxy.address, status.stdout + status.stderr)

    def _watch_alerts(self) -> None:
        """An alert pages when it begins to fire. It then lasts for minutes, into the next events."""
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(ALERTS, timeout=60) as response:
            alerts = json.load(response)["data"]["alerts"]
        for alert in alerts:
            key = (alert["labels"]["alertname"], alert["activeAt"])
            if alert["state"] == "firing" and alert["labels"]["severity"] == "critical" and key not in self._alerts:
                self._alerts.add(key)
                self.journal.note(Seen.PAGE, "Prometheus", alert["labels"])

    def note_panics(self) -> None:
        """Those since the last call. A debug build survives some that would abort the packages' program."""
        for proxy in self.proxies:
            for line in proxy.run("journalctl -u homing -o cat --cursor-file=/run/last-read").splitlines():
                if "panicked" in line:
                    self.journal.note(Seen.FAULT, proxy.address, line)

    def at_all_proxies(self, script: str) -> None:
        for proxy in self.proxies:
            proxy.run(script)

    def other(self, backend: Backend) -> Backend:
        return self.backends[1 - self.backends.index(backend)]

    def residents(self, backend: Backend) -> set[str]:
        """The users who are at this backend when an event begins."""
        return {user.name for user in self.users[self.backends.index(backend) :: 2]}

    def strays(self) -> set[str]:
        """The users with a session at the other backend than that."""
        return {name for backend in self.backends for name in self.residents(backend) & self.other(backend).users()}

    def move(self, names: set[str], backend: Backend) -> None:
        command = f"homing user move --now $0 {backend.address}"
        self.admin.run(f"echo {' '.join(names)} | xargs -r -n 1 -P 0 sh -c '{command}'")

    def place_users(self) -> None:
        for backend in self.backends:
            self.move(self.residents(backend) - backend.users(), backend)

    def is_sound(self) -> bool:
        """Whether both backends are in service, no proxy's last probe has failed, and nothing pages."""

        def is_good(row: dict) -> bool:
            return row["decision"] in ("in-service", "rising") and not row["error"]

        return all(
            (rows := proxy.health()) and all(map(is_good, rows)) and proxy.status().returncode in QUIET
            for proxy in self.proxies
        )

    def wait_until_served(self, since: float | None = None) -> None:
        moment = since or time.monotonic()
        wait_until("every user is served", lambda: all(user.is_served_since(moment) for user in self.users))

    def settle(self) -> None:
        """Waits until the tier is sound, every user is served, and each mail so far is in its mailbox."""
        began = time.monotonic()
        accepted = set(self.sender.accepted) - self._lost_mail
        wait_until("the tier is sound", self.is_sound)
        self.wait_until_served(began)

        def has_all_mail() -> bool:
            self.mta.run("postqueue -f")
            return accepted <= self.sender.stored()

        try:
            wait_until("every accepted mail is in its mailbox", has_all_mail)
        except Failure as failure:
            # A lost mail fails only one event.
            missing = accepted - self.sender.stored()
            self._lost_mail |= missing
            raise Failure(f"{failure}: {sorted(missing)}") from failure

    def repair(self) -> None:
        """What an operator does after a failed event."""
        self.at_all_proxies("systemctl start homing")
        for backend in self.backends:
            backend.boot()
        wait_until("probes succeed", lambda: not any(row["error"] for proxy in self.proxies for row in proxy.health()))
        for backend in self.backends:
            self.admin.run(f"homing backend enable {backend.address}")
        self.settle()
