"""An IMAP session in one folder, and the text of the test's mails."""

import contextlib
import imaplib
import re
import select
import threading
from typing import Any, Self

from ledger import Sighting
from parts.mail_clients import CLIENT_ERRORS, message
from patience import PATIENCE, POLL_INTERVAL


def accepted(reply: tuple[str, list[Any]]) -> list[Any]:
    """The data of a reply. imaplib itself raises nothing for NO."""
    status, data = reply
    if status != "OK":
        raise imaplib.IMAP4.error(f"{status} {data[-1]!r}")
    return data


class Session:
    """A context manager that logs in and selects the INBOX of `owner`, by default the user's own.

    Its end closes the connection without LOGOUT.
    """

    def __init__(self, server: str, user: str, owner: str | None = None) -> None:
        self._server = server
        self._owner = owner or user
        self.is_guest = self._owner != user
        self._folder = f"Shared/{owner}/INBOX" if self.is_guest else "INBOX"
        self._imap = imaplib.IMAP4(server, timeout=PATIENCE)
        try:
            self._imap.login(user, "secret")
            accepted(self._imap.select(self._folder))
        except CLIENT_ERRORS:
            self.__exit__()
            raise
        self._uid_validity = int(self._imap.response("UIDVALIDITY")[1][0])

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        with contextlib.suppress(OSError):
            self._imap.shutdown()

    def uids(self) -> set[int]:
        """The UIDs of all mails."""
        return {int(uid) for uid in accepted(self._imap.uid("SEARCH", "ALL"))[0].split()}

    def append(self, subject: str) -> Sighting:
        """Saves a new mail."""
        reply = accepted(self._imap.append(self._folder, "", "", message(subject)))[-1]
        code = re.search(rb"APPENDUID (\d+) (\d+)", reply)
        if code is None:
            raise imaplib.IMAP4.error(f"no APPENDUID in {reply!r}")
        return Sighting(subject, uid_validity=int(code[1]), uid=int(code[2]))

    def share(self, guest: str) -> None:
        """Lets a guest read, save and expunge mails."""
        accepted(self._imap.setacl(self._folder, guest, "lrswite"))

    def expunge(self, uid: int) -> None:
        """Removes one mail."""
        accepted(self._imap.uid("STORE", str(uid), "+FLAGS", r"(\Deleted)"))
        accepted(self._imap.uid("EXPUNGE", str(uid)))
        if not self.is_guest:
            return
        # Around a reconnect, imapc can answer OK without having sent the commands. The guest's own list proves
        # nothing: it comes from imapc's index, which can lack a mail that was saved during the reconnect.
        with Session(self._server, self._owner) as owner:
            is_left = uid in owner.uids()
            owner.logout()
        if is_left:
            raise imaplib.IMAP4.error(f"imapc has not expunged UID {uid}")

    def read(self, uids: str) -> set[Sighting]:
        """Fetches a set of UIDs, which marks the mails as seen. Returns those whose text is intact."""
        status, parts = self._imap.uid("FETCH", uids, "(BODY[])")
        if status != "OK":
            # Another session may have expunged one of the mails. Those that were sent still count.
            parts = self._imap.response("FETCH")[1]
        sightings = set()
        for part in parts:
            if not isinstance(part, tuple):
                continue
            uid = re.search(rb"UID (\d+)", part[0])
            subject = re.search(r"Subject: (\S+)", part[1].decode(errors="replace"))
            # LMTP puts its own header lines first.
            if uid and subject and part[1].endswith(message(subject[1])):
                sightings.add(Sighting(subject[1], self._uid_validity, int(uid[1])))
        return sightings

    def begin_idle(self) -> None:
        """Returns when Dovecot has accepted IDLE."""
        self._begin("IDLE")

    def begin_append(self) -> None:
        """Sends half a mail. Dovecot then has a storage file open for it."""
        text = message("unfinished")
        self._begin(f"APPEND INBOX {{{len(text)}}}")
        self._imap.send(text[: len(text) // 2])

    def _begin(self, command: str) -> None:
        """Sends a command, and waits for the continuation request."""
        self._imap.send(f"open {command}\r\n".encode())
        while (line := self._imap.readline()).startswith(b"* "):
            pass
        if not line.startswith(b"+"):
            raise imaplib.IMAP4.error(f"{command} was answered with {line!r}")

    def idle(self, stop: threading.Event) -> None:
        """Reads notifications until the connection ends or `stop` is set."""
        connection = self._imap.socket()
        while not stop.is_set():
            is_readable = select.select([connection], [], [], POLL_INTERVAL)[0]
            if is_readable and not connection.recv(4096):
                return

    def logout(self) -> None:
        self._imap.logout()
