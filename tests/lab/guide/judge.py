"""What clients have seen from outside, and whether each user was on one backend."""

import queue
import time
from dataclasses import dataclass


@dataclass(frozen=True)
class Visit:
    """A login or a delivery, which was at its backend at some moment between `began` and `ended`."""

    user: str
    # The client and the host through which it came.
    route: str
    backend: str
    began: float
    ended: float


@dataclass
class Session:
    """A connection that was open at its backend all the time from `since` to `until`."""

    user: str
    route: str
    backend: str
    since: float
    until: float

    def spans(self, visit: Visit) -> bool:
        return self.user == visit.user and self.since <= visit.began and visit.ended <= self.until


class Journal:
    """Collects the observations of all threads."""

    def __init__(self) -> None:
        self.sessions: list[Session] = []
        self.visits: queue.SimpleQueue[Visit] = queue.SimpleQueue()
        self._faults: queue.SimpleQueue[str] = queue.SimpleQueue()

    def fault(self, text: str) -> None:
        self._faults.put(f"{time.strftime('%T')} {text.strip()}")

    def note_crash(self, step: str, error: Exception) -> None:
        self.fault(f"{step}, a thread of the test, has failed: {error!r}")

    def judge(self, users: list[str]) -> tuple[int, list[str]]:
        """How many of the visits since the last call were beside a session of their user, and all faults since."""
        visits = [self.visits.get() for _ in range(self.visits.qsize())]
        faults = [self._faults.get() for _ in range(self._faults.qsize())]
        compared = []
        for visit in visits:
            beside = [session for session in self.sessions if session.spans(visit)]
            if beside:
                compared.append(visit)
            if other := next((session for session in beside if session.backend != visit.backend), None):
                faults.append(
                    f"{visit.user} is on two backends: {visit.route} at {visit.backend}, "
                    f"and {other.route} at {other.backend}"
                )
        unseen = set(users) - {visit.user for visit in compared}
        faults += [f"no visit of {user} was beside a session" for user in sorted(unseen)]
        return len(compared), list(dict.fromkeys(faults))
