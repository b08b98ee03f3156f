"""Judges at the backends: by Dovecot's own logs, and by reading each mailbox without a proxy."""

import itertools
import math
import re
import time
from dataclasses import dataclass
from pathlib import Path

from load import USERS, Ledger, inbox
from parts.mail_clients import message

LOGIN = re.compile(r"imap-login: Info: Logged in: user=<(?P<user>[^>]+)>, rip=(?P<client>\S+), mpid=(?P<process>\d+)")
LOGOUT = re.compile(r"imap\(\S+\)<(?P<process>\d+)>: Info: Disconnected")
DELIVERY = re.compile(r"lmtp\((?P<user>\S+)\)<\d+>: Info: .*saved mail to INBOX")
START = re.compile(r"master: Info: Dovecot v\S+ .*starting up")
DAMAGE = re.compile(r"[Cc]orrupted|Inconsistency|fscking|Panic: ")


@dataclass
class Stay:
    """A session or a delivery at a backend. The backends have one clock."""

    user: str
    backend: str
    # None: a delivery.
    client: str | None
    begin: float
    end: float


@dataclass(frozen=True)
class Verdict:
    """What the backends have seen during a phase."""

    stays: list[Stay]
    # Users who were on two backends at one time.
    doubled: set[str]
    # Users who were on several backends, at any times.
    moved: set[str]
    # Acknowledged mails that their mailbox lacks, or has with another text.
    lost: set[str]
    # Lines of the logs.
    damage: list[str]


def lines_of(log: Path) -> list[tuple[float, str]]:
    """With their times. A line that is still being written is left out."""
    lines = re.findall(r"^(\d+\.\d+) (.*)\n", log.read_text(errors="replace"), re.MULTILINE)
    return [(float(stamp), text) for stamp, text in lines]


def stays_in(log: Path) -> list[Stay]:
    """A session whose end is not logged lasts until the last line of its pod, or for ever if that pod still runs."""
    stays = []
    sessions: dict[str, Stay] = {}
    # Two processes log a session's begin and its end, so a short one may have these lines in the wrong order.
    early_logouts: set[str] = set()
    previous = 0.0
    for now, line in lines_of(log):
        if login := LOGIN.match(line):
            stays.append(Stay(login["user"], log.stem, login["client"], now, now))
            if login["process"] not in early_logouts:
                stays[-1].end = math.inf
                sessions[login["process"]] = stays[-1]
        elif logout := LOGOUT.match(line):
            if session := sessions.pop(logout["process"], None):
                session.end = now
            else:
                early_logouts.add(logout["process"])
        elif delivery := DELIVERY.match(line):
            stays.append(Stay(delivery["user"], log.stem, None, now, now))
        elif START.match(line):
            for session in sessions.values():
                session.end = previous
            sessions.clear()
            early_logouts.clear()
        previous = now
    return stays


def is_doubled(stays: list[Stay]) -> bool:
    """Whether two stays of one user overlap at different backends."""
    pairs = itertools.combinations(stays, 2)
    return any(one.backend != other.backend and one.begin < other.end and other.begin < one.end for one, other in pairs)


def lost_mails(ledger: Ledger, user: str, backend_address: str) -> set[str]:
    with inbox(user, backend_address, tls=None) as session:
        session.select(readonly=True)
        _, parts = session.uid("FETCH", "1:*", "(BODY.PEEK[])")
    mailbox = b"".join(part[1] for part in parts if isinstance(part, tuple))
    return {subject for subject in ledger.appended[user] + ledger.delivered[user] if message(subject) not in mailbox}


class Judge:
    """Judges the sessions and deliveries that begin after its creation."""

    def __init__(self, logs: Path) -> None:
        self._logs = logs
        self._begin = time.time()

    def stays(self) -> list[Stay]:
        return [stay for log in self._logs.iterdir() for stay in stays_in(log) if stay.begin >= self._begin]

    def verdict(self, ledger: Ledger, backend_address: str) -> Verdict:
        """The clients must have stopped."""
        stays = self.stays()
        of_user = {user: [stay for stay in stays if stay.user == user] for user in USERS}
        lost = {subject for user in USERS for subject in lost_mails(ledger, user, backend_address)}
        lines = [line for log in self._logs.iterdir() for now, line in lines_of(log) if now >= self._begin]
        return Verdict(
            stays=stays,
            doubled={user for user, own in of_user.items() if is_doubled(own)},
            moved={user for user, own in of_user.items() if len({stay.backend for stay in own}) > 1},
            lost=lost,
            damage=[line for line in lines if DAMAGE.search(line)],
        )
