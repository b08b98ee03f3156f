"""Bounded waits, and the two ways in which a test ends badly."""

import time
from collections.abc import Callable
from dataclasses import dataclass


class Failure(Exception):
    """The program, a page or a step of the test has not done what it promises."""


class Void(Exception):
    """Something that the test relies on did not happen, so its result would prove nothing."""


def expect(condition: object, complaint: str) -> None:
    """Raises Failure unless the condition holds."""
    if not condition:
        raise Failure(complaint)


@dataclass(frozen=True)
class Wait:
    """How a lab waits: for so many seconds, with a pause between two looks. Then it raises `error`."""

    patience: float
    pause: float
    error: type[BaseException]

    def until(self, what: str, condition: Callable[[], object], patience: float | None = None) -> float:
        """Returns the seconds that it took. `what` is a clause, such as "Dovecot listens"."""
        limit = self.patience if patience is None else patience
        began = time.monotonic()
        while not condition():
            if time.monotonic() - began > limit:
                raise self.error(f"waited {limit:.0f} s in vain until {what}")
            time.sleep(self.pause)
        return time.monotonic() - began
