"""What Dovecot has told one user's clients, and the damage that follows from comparing it with the mailbox."""

import threading
from collections import Counter
from dataclasses import astuple, dataclass


@dataclass(frozen=True)
class Sighting:
    """Dovecot has shown a mail under a UID. The subject identifies the mail: no client sends one twice."""

    subject: str
    uid_validity: int
    uid: int


@dataclass(frozen=True)
class Damage:
    """Counts of what must never happen."""

    # Acknowledged mails that the mailbox lacks at the end, or has with another text.
    missing: int
    # Acknowledged mails that a later login did not list, even if they came back.
    hidden: int
    # Mails that had two UIDs, and UIDs that two mails had.
    uids_changed: int
    # Mails that the mailbox has at the end, though their EXPUNGE was acknowledged.
    resurrected: int
    # Errors and warnings in Dovecot's log.
    log_errors: int

    def __bool__(self) -> bool:
        return any(astuple(self))


class Ledger:
    """Shared by the threads of one user's clients."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._acknowledged = 0
        self._kept: set[str] = set()
        self._expunged: set[str] = set()
        self._sightings: set[Sighting] = set()
        self._hidden: set[str] = set()

    @property
    def acknowledged(self) -> int:
        """How many mails Dovecot has accepted, by IMAP or LMTP. This is the measure of load."""
        return self._acknowledged

    def saved(self, subject: str, *, is_kept: bool) -> None:
        """Dovecot has acknowledged a mail. Without `is_kept` its client is about to expunge it."""
        with self._lock:
            self._acknowledged += 1
            if is_kept:
                self._kept.add(subject)

    def expunged(self, subject: str) -> None:
        """Dovecot has acknowledged the EXPUNGE of a mail."""
        with self._lock:
            self._expunged.add(subject)

    def saw(self, sightings: set[Sighting]) -> None:
        """A client has learnt these UIDs."""
        with self._lock:
            self._sightings |= sightings

    def expected(self) -> set[Sighting]:
        """The kept mails whose UID is known. Each login that begins after this call must list them."""
        with self._lock:
            return {sighting for sighting in self._sightings if sighting.subject in self._kept}

    def listed(self, expected: set[Sighting], uids: set[int]) -> None:
        """A login has listed these UIDs. `expected` is from before that login."""
        shown = {sighting.subject for sighting in expected if sighting.uid in uids}
        with self._lock:
            self._hidden |= {sighting.subject for sighting in expected} - shown

    def judge(self, mailbox: set[Sighting], log_errors: int) -> Damage:
        """Compares with all intact mails of the mailbox. The clients must have stopped."""
        present = {sighting.subject for sighting in mailbox}
        sightings = self._sightings | mailbox
        uids_of_mail = Counter(sighting.subject for sighting in sightings)
        mails_of_uid = Counter((sighting.uid_validity, sighting.uid) for sighting in sightings)
        return Damage(
            missing=len(self._kept - present),
            hidden=len(self._hidden),
            uids_changed=sum(count > 1 for count in [*uids_of_mail.values(), *mails_of_uid.values()]),
            resurrected=len(self._expunged & present),
            log_errors=log_errors,
        )
