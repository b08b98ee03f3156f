"""How long this lab waits. A wait in vain voids the case."""

from parts.waiting import Void, Wait

# Seconds. Longer than the two minutes for which Dovecot respects a lock file of a dead machine.
PATIENCE = 180.0
# Seconds between two looks. The emulated machines need the CPU.
POLL_INTERVAL = 0.2

wait_until = Wait(PATIENCE, POLL_INTERVAL, Void).until
