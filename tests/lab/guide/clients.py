"""The site's users. Each client types the name in another way, and each reaches every host."""

import itertools
import re
import smtplib
import ssl
import time
from dataclasses import dataclass
from pathlib import Path

from judge import Journal, Session, Visit
from machines import Proxy
from parts.mail_clients import CLIENT_ERRORS, CLIENT_TIMEOUT, Imap, repeat

HOME, WEBMAIL, MTA = "192.0.2.50", "10.6.0.2", "10.3.0.2"
BACKEND_NAME = r"backend-([\d.]+)"


@dataclass(frozen=True)
class Client:
    name: str
    # The login name, with {} for the user.
    spelling: str
    password: str = "secret"
    source: str = HOME
    has_tls: bool = True

    def connect(self, host: Proxy, tls: ssl.SSLContext) -> Imap:
        port, context = (993, tls) if self.has_tls else (143, None)
        return Imap((host.address, port), self.source, context)

    def log_in(self, connection: Imap, user: str) -> str:
        """Returns the address of the backend, as that says itself."""
        connection.login(f'"{self.spelling.format(user)}"', self.password)
        connection.xatom("ID", "NIL")
        return re.findall(BACKEND_NAME, str(connection.response("ID")))[0]


DESKTOP = Client("desktop", "{}")
VISITORS = [
    Client("phone", "{}@Example.ORG"),
    Client("master user", "{}@example.org*admin", password="master-secret"),
    Client("webmail", "{}@example.org", source=WEBMAIL, has_tls=False),
]


class User:
    """Has a session through each host. Beside these its other clients log in, and its mail arrives."""

    def __init__(self, name: str, hosts: list[Proxy], tls: ssl.SSLContext, journal: Journal) -> None:
        self.name = name
        # The backend of its newest session.
        self.backend = ""
        # Its backend is dead, so its clients may fail.
        self.may_fail = False
        self._hosts = hosts
        self._tls = tls
        self._journal = journal
        self._routes = list(itertools.product([*VISITORS, None], hosts))
        self._next_route = itertools.cycle(self._routes)
        # When the last successful step of each client began, at each host.
        self._served = dict.fromkeys([*self._routes, *itertools.product([DESKTOP], hosts)], 0.0)
        self._subjects = itertools.count()
        # The accepted mails that nobody has looked for yet, by their subjects. Their backends are unknown.
        self._accepted: dict[str, Visit] = {}

    def start(self) -> None:
        for host in self._hosts:
            repeat(lambda host=host: self._attempt(DESKTOP, host), 0.5, self._journal.note_crash)
        repeat(lambda: self._attempt(*next(self._next_route)), 0.2, self._journal.note_crash)

    def is_served_since(self, moment: float) -> bool:
        return min(self._served.values()) > moment

    def _attempt(self, client: Client | None, host: Proxy) -> None:
        """One session, or without a client one delivery."""
        began = time.monotonic()
        if not host.is_in_service():
            return
        route = f"{client.name if client else 'delivery'} through {host.address}"
        try:
            if client:
                self._use_imap(client, host, route)
            else:
                self._deliver(host, route)
        except CLIENT_ERRORS as error:
            if host.is_in_service(since=began) and not self.may_fail:
                self._journal.fault(f"{self.name}: {route} has failed: {error!r}")
        else:
            self._served[client, host] = max(began, self._served[client, host])

    def _use_imap(self, client: Client, host: Proxy, route: str) -> None:
        began = time.monotonic()
        connection = client.connect(host, self._tls)
        try:
            backend = client.log_in(connection, self.name)
            now = time.monotonic()
            self._journal.visits.put(Visit(self.name, route, backend, began, now))
            if client is not DESKTOP:
                connection.logout()
                return
            self.backend = backend
            session = Session(self.name, route, backend, now, now)
            self._journal.sessions.append(session)
            while host.is_in_service():
                asked = time.monotonic()
                connection.noop()
                session.until = self._served[client, host] = asked
                time.sleep(0.3)
        finally:
            connection.hang_up()

    def _deliver(self, host: Proxy, route: str) -> None:
        began, subject = time.monotonic(), str(next(self._subjects))
        with smtplib.LMTP(host.address, 24, "mta.example.org", (MTA, 0), CLIENT_TIMEOUT) as lmtp:
            lmtp.sendmail("", [f"{self.name}@example.org"], f"Subject: {subject}\n\nend of {subject}\n")
            self._accepted[subject] = Visit(self.name, route, "", began, time.monotonic())

    def look_for_mail(self, storage: Path) -> int:
        """Notes the backend that has saved each accepted mail, or the mail's loss. Returns their number."""
        accepted = {subject: self._accepted.pop(subject) for subject in list(self._accepted)}
        saved_by = {}
        # No client opens the INBOX, so the mails stay in new.
        for file in storage.glob(f"{self.name}/Maildir/new/*"):
            pattern = rf"\sby {BACKEND_NAME} with LMTP.*^Subject: (\d+)$.*^end of \2$"
            if mail := re.search(pattern, file.read_text(), re.MULTILINE | re.DOTALL):
                saved_by[mail[2]] = mail[1]
        for subject, visit in accepted.items():
            if subject in saved_by:
                self._journal.visits.put(Visit(self.name, visit.route, saved_by[subject], visit.began, visit.ended))
            else:
                self._journal.fault(f"{self.name}: a mail of the {visit.route} is not in the mailbox")
        return len(accepted)
