"""What an event may do, what was seen from outside meanwhile, and the difference."""

import enum
import queue
import time
from collections.abc import Callable
from dataclasses import dataclass


class Whose(enum.Enum):
    NOBODY = enum.auto()
    # The users who were at the event's backend when it began.
    BACKEND = enum.auto()
    EVERYBODY = enum.auto()


class Page(enum.Enum):
    NEVER = enum.auto()
    MAY = enum.auto()
    MUST = enum.auto()


class Seen(enum.Enum):
    SESSION_END = "sessions have ended"
    FAILED_LOGIN = "logins have failed"
    PAGE = "pages"
    FENCE = "requests of the fence command"
    MOVE = "users have changed their backend"
    FAULT = "faults"


@dataclass(frozen=True)
class Observation:
    kind: Seen
    # A user's name, or a host's address.
    subject: str
    detail: str
    clock: str


class Journal:
    """Collects the observations of all threads."""

    def __init__(self) -> None:
        self._entries: queue.SimpleQueue[Observation] = queue.SimpleQueue()

    def note(self, kind: Seen, subject: str, detail: object) -> None:
        self._entries.put(Observation(kind, subject, str(detail).strip(), time.strftime("%T")))

    def note_crash(self, step: str, error: Exception) -> None:
        self.note(Seen.FAULT, step, repr(error))

    def take(self) -> list[Observation]:
        """All since the last call."""
        return [self._entries.get() for _ in range(self._entries.qsize())]


@dataclass(frozen=True)
class Event:
    """An event's declaration. By default nobody may notice it."""

    name: str
    happen: Callable
    # The backend that it hits: 0 has Dovecot 2.3, and 1 has 2.4.
    backend: int = 0
    sessions_end: Whose = Whose.NOBODY
    logins_fail: Whose = Whose.NOBODY
    users_move: Whose = Whose.NOBODY
    page: Page = Page.NEVER
    # The fence command must run for its backend.
    fences: bool = False

    def faults(self, observations: list[Observation], address: str, residents: set[str]) -> list[str]:
        """A line for each kind of harm that was not declared. `residents` were the users of its backend."""
        declared = {
            Seen.SESSION_END: self.sessions_end,
            Seen.FAILED_LOGIN: self.logins_fail,
            Seen.MOVE: self.users_move,
        }

        def is_declared(seen: Observation) -> bool:
            if seen.kind is Seen.PAGE:
                return self.page is not Page.NEVER
            if seen.kind is Seen.FENCE:
                return self.fences and seen.subject == address
            whose = declared.get(seen.kind)
            return whose is Whose.EVERYBODY or (whose is Whose.BACKEND and seen.subject in residents)

        faults = []
        for kind in Seen:
            if harm := [seen for seen in observations if seen.kind is kind and not is_declared(seen)]:
                first = harm[0]
                faults.append(f"{len(harm)} {kind.value}, first at {first.clock}: {first.subject}: {first.detail}")
        kinds = {seen.kind for seen in observations}
        if self.page is Page.MUST and Seen.PAGE not in kinds:
            faults.append("nobody was paged")
        if self.fences and Seen.FENCE not in kinds:
            faults.append("the fence command has not run")
        return faults
