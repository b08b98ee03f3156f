"""IMAP and LMTP clients that keep working through a phase, and note what the servers have told them."""

import contextlib
import imaplib
import itertools
import smtplib
import ssl
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Self

from cluster import LOAD_BALANCER, MTA
from parts.mail_clients import CLIENT_ERRORS, CLIENT_TIMEOUT, message
from patience import wait_until

USERS = [f"user{number}@example.org" for number in range(12)]
# Seconds between two logins, or two deliveries, of one user.
PAUSE = 4.0


@contextlib.contextmanager
def inbox(user: str, server: str, tls: ssl.SSLContext | None, port: int = 993) -> Iterator[imaplib.IMAP4]:
    """A session that has logged in. Without `tls` it accepts any certificate."""
    session = imaplib.IMAP4_SSL(server, port, ssl_context=tls, timeout=CLIENT_TIMEOUT)
    try:
        session.login(user, "secret")
        yield session
        session.logout()
    finally:
        with contextlib.suppress(OSError):
            session.shutdown()


def deliver(server: str, source: str, user: str, subject: str) -> None:
    """Raises OSError unless the mail is acknowledged."""
    client = smtplib.LMTP(server, 24, "mta.example.org", source_address=(source, 0), timeout=CLIENT_TIMEOUT)
    with contextlib.closing(client):
        client.sendmail("sender@example.org", [user], message(subject))


@dataclass
class Ledger:
    """What the clients have been told. Threads only append."""

    logins: list[str] = field(default_factory=list)
    failed_logins: list[str] = field(default_factory=list)
    deferrals: list[str] = field(default_factory=list)
    # The subjects of each user's acknowledged mails.
    appended: dict[str, list[str]] = field(default_factory=lambda: {user: [] for user in USERS})
    delivered: dict[str, list[str]] = field(default_factory=lambda: {user: [] for user in USERS})


class Load:
    """A context manager. Each user has a session that stays, short ones that save a mail, and deliveries.

    So a login or a delivery at a wrong backend always meets a session at the right one.
    """

    def __init__(self, name: str, lmtp_server: str) -> None:
        self.ledger = Ledger()
        self._lmtp_server = lmtp_server
        self._subjects = (f"{name}-{number}" for number in itertools.count())
        self._subjects_lock = threading.Lock()
        self._tls = ssl.create_default_context(cafile="ca.crt")
        self._stop = threading.Event()
        self._threads = [
            threading.Thread(target=self._repeat, args=(action, user), daemon=True)
            for user in USERS
            for action in [self._stay, self._visit, self._deliver]
        ]

    def __enter__(self) -> Self:
        for thread in self._threads:
            thread.start()
            time.sleep(PAUSE / len(self._threads))
        return self

    def __exit__(self, *exception: object) -> None:
        self._stop.set()
        for thread in self._threads:
            thread.join()

    def wait_for_everybody(self) -> None:
        """Returns when each user has got another mail by IMAP, and another by LMTP."""
        lists = [*self.ledger.appended.values(), *self.ledger.delivered.values()]
        before = [len(subjects) for subjects in lists]
        wait_until(
            "every user has got mail by IMAP and by LMTP",
            lambda: all(len(subjects) > count for subjects, count in zip(lists, before, strict=True)),
        )

    def _repeat(self, action: Callable[[str], None], user: str) -> None:
        while not self._stop.is_set():
            action(user)

    def _next_subject(self) -> str:
        with self._subjects_lock:
            return next(self._subjects)

    def _in_session(self, user: str, work: Callable[[imaplib.IMAP4], None]) -> None:
        """Every failure up to the answer to LOGIN is a failed login. A session may end at any time after that."""
        has_logged_in = False
        try:
            with inbox(user, LOAD_BALANCER, self._tls) as session:
                has_logged_in = True
                self.ledger.logins.append(user)
                work(session)
        except CLIENT_ERRORS as error:
            if not has_logged_in:
                self.ledger.failed_logins.append(f"{time.strftime('%T')} {user}: {error!r}")
                self._stop.wait(PAUSE)

    def _stay(self, user: str) -> None:
        def poll(session: imaplib.IMAP4) -> None:
            session.select()
            while not self._stop.wait(1):
                session.noop()

        self._in_session(user, poll)

    def _visit(self, user: str) -> None:
        def save(session: imaplib.IMAP4) -> None:
            subject = self._next_subject()
            status, _ = session.append("INBOX", "", "", message(subject))
            if status == "OK":
                self.ledger.appended[user].append(subject)

        self._in_session(user, save)
        self._stop.wait(PAUSE)

    def _deliver(self, user: str) -> None:
        subject = self._next_subject()
        try:
            deliver(self._lmtp_server, MTA, user, subject)
            self.ledger.delivered[user].append(subject)
        except OSError as error:
            self.ledger.deferrals.append(f"{time.strftime('%T')} {user}: {error!r}")
        self._stop.wait(PAUSE)
