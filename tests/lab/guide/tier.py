"""Three directors with poolmon before four backends, their users, and what is asked of them at each stage."""

import itertools
import ssl
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

import poolmon
from clients import HOME, MTA, WEBMAIL, User
from days import many
from judge import Journal
from machines import BACKEND_UNIT, DOVECOT, MASTERS, POOLMON_UNIT, Backend, Proxy, configuration
from parts.host import QUIET, Host, wait_until
from parts.mail_clients import repeat
from parts.namespaces import ip
from parts.waiting import expect

UNTAGGED = ["10.2.0.11", "10.2.0.12", "10.2.0.13"]
OF_STAFF = "10.2.0.21"
USERS = [*(f"user{number}" for number in range(7)), "staff0"]


class Tier:
    def __init__(self, init_pids: dict[str, str], package: Path) -> None:
        self.package = package
        self.proxies = [Proxy(address, pid) for address, pid in init_pids.items() if address.startswith("10.1.")]
        # The test and its clients run in this host's network.
        self.storage = Host("10.2.0.1", init_pids["10.2.0.1"])
        self.backends = [Backend(self.storage, address) for address in [*UNTAGGED, OF_STAFF]]
        self.journal = Journal()
        self.users: list[User] = []
        self._next_proxy = itertools.cycle(self.proxies)
        self._has_outage = False

    def open(self) -> None:
        make = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=mail.example.org"
        files = ["-keyout", self.storage.path("/tmp/mail.key"), "-out", self.storage.path("/tmp/mail.pem")]
        subprocess.run([*make.split(), *files], check=True, capture_output=True)
        self._start_backends()
        first = self.proxies[0]
        first.write("/etc/systemd/system/poolmon.service", POOLMON_UNIT)
        for proxy in self.proxies:
            self.configure(proxy, "director-2.3.conf")
            proxy.run("systemctl start dovecot")
        first.run("systemctl enable --now poolmon")
        for proxy in self.proxies:
            wait_until("Dovecot's directors have a ring", proxy.is_synced)
            proxy.put_back()
        tls = ssl.create_default_context(cafile=self.storage.path("/tmp/mail.pem"))
        self.users = [User(name, self.proxies, tls, self.journal) for name in USERS]
        for user in self.users:
            user.start()
        repeat(lambda: poolmon.scan(first), 1, self.journal.note_crash)
        repeat(self._watch_verdict, 1, self.journal.note_crash)

    def _start_backends(self) -> None:
        for address in [HOME, WEBMAIL, MTA, *UNTAGGED, OF_STAFF]:
            ip("address", "add", f"{address}/32", "dev", "lo")
        self.storage.write("/etc/dovecot/masters", MASTERS)
        self.storage.write("/etc/systemd/system/backend@.service", BACKEND_UNIT)
        self.storage.run("install -d -o mail -g mail /srv/mail")
        for backend in self.backends:
            backend.start()
        wait_until("the backends greet", lambda: all(poolmon.greets(backend.address) for backend in self.backends))

    def configure(self, proxy: Proxy, name: str) -> None:
        """Gives a host the site's own configuration of Dovecot."""
        proxy.write("/etc/ssl/mail.pem", self.storage.path("/tmp/mail.pem").read_text())
        proxy.write("/etc/ssl/mail.key", self.storage.path("/tmp/mail.key").read_text(), 0o600)
        proxy.write("/etc/dovecot/masters", MASTERS)
        proxy.write(DOVECOT, configuration(name, proxy.address))

    def _watch_verdict(self) -> None:
        proxy, began, had_outage = next(self._next_proxy), time.monotonic(), self._has_outage
        if not (proxy.has_homing and proxy.is_in_service()):
            return
        status = proxy.status()
        if status.returncode not in QUIET and proxy.is_in_service(began) and not (had_outage or self._has_outage):
            self.journal.fault(f"{proxy.address} pages: {status.stdout}{status.stderr}")

    def verdicts(self) -> list[subprocess.CompletedProcess[str]]:
        return [proxy.status() for proxy in self.proxies if proxy.has_homing]

    def wait_until_served(self) -> None:
        """Waits until each client of each user has worked through each host."""
        moment = time.monotonic()
        wait_until("every client is served", lambda: all(user.is_served_since(moment) for user in self.users))

    def reconfigure(self, backend: Backend, lines: str) -> None:
        """Adds to a backend's configuration, and restarts it. Only its own users may notice that."""
        self._outlast(backend, lambda: backend.restart_with(lines))

    def _outlast(self, backend: Backend, outage: Callable[[], None]) -> None:
        """Causes an outage of the backend, and waits until all are served again. Meanwhile its users may fail."""
        self._has_outage = True
        residents = [user for user in self.users if user.backend == backend.address]
        for user in residents:
            user.may_fail = True
        outage()
        self.wait_until_served()
        for user in residents:
            user.may_fail = False
        wait_until("the verdict pages nobody", lambda: all(said.returncode in QUIET for said in self.verdicts()))
        self._has_outage = False

    def hold_many_sessions(self) -> None:
        """The tag `staff` has one backend."""
        names = [f"staff-{number}" for number in range(30)]
        command = [sys.executable, "-B", many.__file__, self.proxies[0].address, *names]
        held = subprocess.run(command, capture_output=True, text=True, check=False)
        expect(held.returncode == 0, f"{OF_STAFF} does not hold 300 sessions: {held.stderr[-300:]}")

    def lose_a_backend(self) -> None:
        """Kills a backend that has users. They must go on elsewhere, and it must come back without an operator."""
        in_use = {user.backend for user in self.users} - {OF_STAFF}
        candidates = (backend for backend in self.backends if backend.address in in_use)
        victim = min(candidates, key=lambda backend: backend.killed_at)
        self._outlast(victim, victim.kill)
        if not self.proxies[0].path("/run/poolmon").exists():
            for said in self.verdicts():
                expect(said.returncode == 1, f"{victim.address} is dead, and the verdict is: {said.stdout}")
        victim.start()
        wait_until("the backend is back", lambda: all(self.proxies[0].backends_up().values()))

    def judge(self) -> tuple[str, list[str]]:
        """A summary of all since the last call, and its faults."""
        wait_until("the verdict is a plain yes", lambda: all(said.returncode == 0 for said in self.verdicts()))
        mails = sum(user.look_for_mail(self.storage.path("/srv/mail")) for user in self.users)
        compared, faults = self.journal.judge(USERS)
        for user in self.users:
            if (user.backend == OF_STAFF) != user.name.startswith("staff"):
                faults.append(f"{user.name} is at {user.backend}, which has another tag")
        return f"{mails} mails; {compared} logins and deliveries beside a session", faults
