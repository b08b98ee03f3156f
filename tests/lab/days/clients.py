"""The site's users and their mail. They run in the load balancer's network, each user with an address of its own."""

import re
import smtplib
import ssl
import time
from collections.abc import Callable
from pathlib import Path

from judge import Journal, Seen
from parts.mail_clients import CLIENT_ERRORS, CLIENT_TIMEOUT, Imap, repeat

BALANCER = ("10.4.0.2", 993)
MTA = "10.3.0.2"


class Connection(Imap):
    """IMAP through HAProxy."""

    def __init__(self, source: str, tls: ssl.SSLContext) -> None:
        super().__init__(BALANCER, source, tls)


class User:
    """Has a desktop that stays connected, and a phone that logs in every few seconds."""

    def __init__(self, number: int, tls: ssl.SSLContext, journal: Journal) -> None:
        self.name = f"user{number}@example.org"
        self._source = f"198.51.100.{number + 1}"
        self._tls = tls
        self._journal = journal
        self._desktop: Connection | None = None
        # When the last successful step of each device began.
        self._desktop_served = self._phone_served = 0.0

    def start(self) -> None:
        repeat(self._use_desktop, 1, self._journal.note_crash)
        repeat(self._use_phone, 4, self._journal.note_crash)

    def is_served_since(self, moment: float) -> bool:
        return min(self._desktop_served, self._phone_served) > moment

    def connect(self) -> Connection:
        return Connection(self._source, self._tls)

    def log_in(self) -> Connection:
        connection = self.connect()
        try:
            connection.login(self.name, "secret")
        except CLIENT_ERRORS:
            connection.hang_up()
            raise
        return connection

    def _open_session(self) -> Connection | None:
        try:
            connection = self.log_in()
        except CLIENT_ERRORS as error:
            self._journal.note(Seen.FAILED_LOGIN, self.name, error)
            return None
        return connection if self._survives(connection, connection.open_inbox) else None

    def _survives(self, connection: Connection, command: Callable[[], object]) -> bool:
        try:
            command()
        except CLIENT_ERRORS as error:
            self._journal.note(Seen.SESSION_END, self.name, error)
            connection.hang_up()
            return False
        return True

    def _use_desktop(self) -> None:
        began = time.monotonic()
        self._desktop = self._desktop or self._open_session()
        if self._desktop and self._survives(self._desktop, self._desktop.noop):
            self._desktop_served = began
        else:
            self._desktop = None

    def _use_phone(self) -> None:
        began = time.monotonic()
        connection = self._open_session()
        if connection and self._survives(connection, connection.logout):
            self._phone_served = began


class Sender:
    """Hands Postfix a mail for each user in turn, and looks for it in the Maildirs."""

    def __init__(self, users: list[User], storage: Path) -> None:
        self._users = users
        self._storage = storage
        # The recipient and the subject of each mail that Postfix has accepted.
        self.accepted: list[tuple[str, str]] = []

    def send(self) -> None:
        number = len(self.accepted)
        recipient = self._users[number % len(self._users)].name
        with smtplib.SMTP(MTA, local_hostname="sender.example.org", timeout=CLIENT_TIMEOUT) as smtp:
            smtp.sendmail("", [recipient], f"Subject: {number}\n\nend of {number}\n")
            self.accepted.append((recipient, str(number)))

    def stored(self) -> set[tuple[str, str]]:
        """The complete mails. One that Dovecot renames meanwhile may be missing."""
        found = set()
        for folder in ("new", "cur"):
            for file in self._storage.glob(f"*/Maildir/{folder}/*"):
                try:
                    mail = re.search(r"^Subject: (\d+)$.*^end of \1$", file.read_text(), re.MULTILINE | re.DOTALL)
                except FileNotFoundError:
                    continue
                if mail:
                    found.add((file.parents[2].name, mail[1]))
        return found
