"""Judges in the mailbox: reads each one directly at a backend with cold caches, and searches Dovecot's logs."""

import contextlib
import re
from collections.abc import Sequence
from dataclasses import dataclass, replace

from backend import Backend
from clients import Storage, User
from ledger import Damage, Sighting
from mail_session import Session
from parts.mail_clients import CLIENT_ERRORS

# Dovecot repairs a damaged index when it meets the damage, and fails that command.
READ_ATTEMPTS = 3
PROBLEM = re.compile(r"\b(Warning|Error|Fatal|Panic): ")
CORRUPTION = re.compile(r"[Cc]orrupted|Inconsistency|fscking")
# Warnings that say nothing about a mailbox: of a kicked process, and of a machine that was held up or frozen.
HARMLESS = re.compile(r"Warning: (Killed with signal 15|Time (moved|jumped) forwards) ")
# A move of the owner has closed the connection of a guest's backend, which has no file of the mailbox open. Only
# guests use imapc, and Dovecot logs some of these lines without the user.
GUEST_DISCONNECTED = re.compile(r"\bimapc\b.*(Server disconnected unexpectedly|Disconnected from server)")
KICKED = re.compile(r"\((\d+)\): Warning: Killed with signal 15 ")
# Dovecot logs a signal in its main loop. A process whose connection is closed, or whose FETCH the signal has failed,
# may end before that, so its kick is not in the log. The alarm of a lock's timeout is logged as "Timed out".
ENDED_FIRST = re.compile(r"<(\d+)>: Info: Disconnected: (?:Connection closed|FETCH failed: .*Interrupted system call)")
# The signal of a kick ends a wait for a lock. The process has not got the lock, so it has written nothing.
INTERRUPTED_WAIT = re.compile(r"<(\d+)>: Error: .*(F_SETLKW|wait_lock).*: Interrupted system call$")


@dataclass(frozen=True)
class Verdict:
    """The state of one mailbox."""

    storage: Storage
    acknowledged: int
    damage: Damage
    log_errors: list[str]

    def shows_corruption(self) -> bool:
        """Stricter than `damage`, for the control: a log line about a slow lock, for example, is not enough."""
        is_mail_harmed = bool(replace(self.damage, log_errors=0))
        return is_mail_harmed or any(CORRUPTION.search(line) for line in self.log_errors)


class Judge:
    """Judges what happens from its creation on."""

    def __init__(self, backends: Sequence[Backend]) -> None:
        self._backends = backends
        self._log_starts = [backend.log_size() for backend in backends]

    def verdicts(self, users: Sequence[User]) -> list[Verdict]:
        """One for each user. All clients must have stopped."""
        for backend in self._backends:
            backend.end_sessions()
        for backend in self._backends:
            backend.drop_caches()
        mailboxes = [self._read(user) for user in users]
        problems = self._problems()
        verdicts = []
        for user, mailbox in zip(users, mailboxes, strict=True):
            # A line that names no user, such as that of a crash, counts for all.
            own = [line for line in problems if user.name in line or not re.search(r"@(mdbox|maildir)", line)]
            verdicts.append(Verdict(user.storage, user.ledger.acknowledged, user.ledger.judge(mailbox, len(own)), own))
        return verdicts

    def _read(self, user: User) -> set[Sighting]:
        """The intact mails. A mailbox that cannot be opened has none."""
        mails: set[Sighting] = set()
        for _ in range(READ_ATTEMPTS):
            with contextlib.suppress(*CLIENT_ERRORS), Session(self._backends[0].address, user.name) as session:
                mails = session.read("1:*")
                is_complete = len(mails) == len(session.uids())
                session.logout()
                if is_complete:
                    break
        return mails

    def _problems(self) -> list[str]:
        lines = []
        for backend, start in zip(self._backends, self._log_starts, strict=True):
            backend.flush_log()
            lines += [f"{backend.address}: {line}" for line in problems_in(backend.log(start))]
        return lines


def problems_in(log: str) -> list[str]:
    """The errors and warnings in the log of one backend."""
    signalled = {*KICKED.findall(log), *ENDED_FIRST.findall(log)}

    def is_excused(line: str) -> bool:
        wait = INTERRUPTED_WAIT.search(line)
        is_harmless = HARMLESS.search(line) or GUEST_DISCONNECTED.search(line)
        return bool(is_harmless) or (wait is not None and wait[1] in signalled)

    return [line for line in log.splitlines() if PROBLEM.search(line) and not is_excused(line)]
