"""The load: each user has two IMAP clients that write, one in IDLE, and an MTA that delivers by LMTP."""

import contextlib
import itertools
import smtplib
import threading
import time
from collections.abc import Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass

from ledger import Ledger
from mail_session import Session
from parts.mail_clients import CLIENT_ERRORS, message
from patience import PATIENCE

# Seconds between two mails of a client. The slower a backend, the longer the pause, so that no queue builds up there.
SHORTEST_PAUSE = 0.3
LONGEST_PAUSE = 5.0
RECONNECT_PAUSE = 0.3
# A writer logs out after so many mails, so that there are logins all the time.
APPENDS_PER_SESSION = 10
# A writer expunges every third of its mails.
EXPUNGE_EVERY = 3


@dataclass(frozen=True)
class Storage:
    """Where and how a mailbox is stored."""

    # The name of a mount point of the manual.
    mount: str
    format: str


STORAGES = [Storage(mount, format) for mount in ("nfs4", "nfs3") for format in ("mdbox", "maildir")]


class User:
    """One mailbox and its clients. They spread over the servers, and reconnect after each failure."""

    def __init__(self, case: str, storage: Storage, servers: Sequence[str]) -> None:
        self.name = f"{storage.mount}-{case}@{storage.format}"
        self.storage = storage
        self.ledger = Ledger()
        # What the cases watch to see that every kind of client is at work.
        self.appends = 0
        self.deliveries = 0
        self.is_idling = False
        # Other users who write to the mailbox, each with the number of its mails.
        self.guests: dict[str, int] = {}
        self._servers = servers
        self._serials = itertools.count(1)
        self._stop = threading.Event()
        self._clients: list[Future[None]] = []

    def create_mailbox(self) -> None:
        """Sessions that create one mailbox at the same time can deadlock in Dovecot, even on one backend."""
        with Session(self._servers[0], self.name) as session:
            session.logout()

    def invite(self, guest: str) -> None:
        """Shares the mailbox with a guest. The guests take the place of the owner's second writer."""
        with Session(self._servers[0], self.name) as session:
            session.share(guest)
            session.logout()
        self.guests[guest] = 0

    def start(self) -> None:
        """Starts all clients. They may be started again after `stop`."""
        self._stop.clear()
        threads = ThreadPoolExecutor()
        self._clients = [
            threads.submit(self._write, self._servers[0], self.name),
            *(threads.submit(self._write, self._servers[1], writer) for writer in self.guests or [self.name]),
            threads.submit(self._idle, self._servers[-1]),
            threads.submit(self._deliver),
        ]
        threads.shutdown(wait=False)

    def stop(self) -> None:
        """Tells the clients to end after their current command."""
        self._stop.set()

    def join(self) -> None:
        """Waits for the end of the clients, and raises what has ended one unexpectedly."""
        for client in self._clients:
            client.result()

    def _write(self, server: str, writer: str) -> None:
        while not self._stop.wait(RECONNECT_PAUSE):
            expected = self.ledger.expected()
            with contextlib.suppress(*CLIENT_ERRORS), Session(server, writer, self.name) as session:
                self.ledger.listed(expected, session.uids())
                for number in range(1, APPENDS_PER_SESSION + 1):
                    started = time.monotonic()
                    self._append(session, is_kept=number % EXPUNGE_EVERY != 0)
                    if writer in self.guests:
                        self.guests[writer] += 1
                    self._pause(started)
                    if self._stop.is_set():
                        break
                session.logout()

    def _append(self, session: Session, *, is_kept: bool) -> None:
        mail = session.append(f"imap-{next(self._serials)}")
        self.ledger.saved(mail.subject, is_kept=is_kept)
        self.ledger.saw({mail})
        self.appends += 1
        if not is_kept:
            session.expunge(mail.uid)
            self.ledger.expunged(mail.subject)
        # The mails just before it are those of the other clients.
        uids = set(range(max(mail.uid - 2, 1), mail.uid + 1))
        if session.is_guest:
            # imapc logs an error if another client expunges a mail that it is about to fetch.
            uids &= {kept.uid for kept in self.ledger.expected()}
        if uids:
            self.ledger.saw(session.read(",".join(map(str, sorted(uids)))))

    def _idle(self, server: str) -> None:
        while not self._stop.wait(RECONNECT_PAUSE):
            with contextlib.suppress(*CLIENT_ERRORS), Session(server, self.name) as session:
                session.begin_idle()
                self.is_idling = True
                session.idle(self._stop)
            self.is_idling = False

    def _deliver(self) -> None:
        servers = itertools.cycle(self._servers)
        while not self._stop.is_set():
            started = time.monotonic()
            # Errors of smtplib are OSErrors.
            with contextlib.suppress(OSError):
                self._deliver_one(next(servers))
            self._pause(started)

    def _deliver_one(self, server: str) -> None:
        subject = f"lmtp-{next(self._serials)}"
        with smtplib.LMTP(server, 24, "mta.example.org", timeout=PATIENCE) as mta:
            mta.sendmail("sender@example.org", [self.name], message(subject))
            self.ledger.saved(subject, is_kept=True)
            self.deliveries += 1

    def _pause(self, started: float) -> None:
        """Rests for as long as the work since `started` took, within the bounds."""
        took = time.monotonic() - started
        self._stop.wait(min(max(took, SHORTEST_PAUSE), LONGEST_PAUSE))


def stop_load(users: Sequence[User]) -> None:
    """Returns when all clients of these users have ended."""
    for user in users:
        user.stop()
    for user in users:
        user.join()
