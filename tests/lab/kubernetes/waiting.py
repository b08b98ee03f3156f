"""Bounded waits, and the failure of a phase."""

import time
from collections.abc import Callable

# Seconds, for a command or a condition. A rollout of three proxies is the longest.
PATIENCE = 300.0
# Seconds between two looks. Most of them start kubectl, which takes much CPU time.
POLL_INTERVAL = 1.0


class Failure(Exception):
    """The chart, the page or the program has not done what it promises."""


def expect(condition: object, complaint: str) -> None:
    """Raises Failure unless the condition holds."""
    if not condition:
        raise Failure(complaint)


def wait_until(what: str, condition: Callable[[], object]) -> None:
    """Raises Failure if the condition does not hold within PATIENCE."""
    deadline = time.monotonic() + PATIENCE
    while not condition():
        expect(time.monotonic() < deadline, f"waited {PATIENCE:.0f} s in vain until {what}")
        time.sleep(POLL_INTERVAL)
