"""Bounded waits, and the failure of a case whose event did not happen."""

import time
from collections.abc import Callable

# Seconds. Longer than the two minutes for which Dovecot respects a lock file of a dead machine.
PATIENCE = 180.0
# Seconds between two looks. The emulated machines need the CPU.
POLL_INTERVAL = 0.2


class Void(Exception):
    """Something that the test relies on did not happen, so a clean mailbox would prove nothing."""


def wait_until(what: str, condition: Callable[[], bool]) -> None:
    """Raises Void if the condition does not hold within PATIENCE."""
    deadline = time.monotonic() + PATIENCE
    while not condition():
        if time.monotonic() > deadline:
            raise Void(f"waited {PATIENCE:.0f} s in vain until {what}")
        time.sleep(POLL_INTERVAL)
