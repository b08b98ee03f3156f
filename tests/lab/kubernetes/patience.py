"""How long this lab waits. A wait in vain fails the phase."""

from parts.waiting import Failure, Wait

# Seconds, for a command or a condition. A rollout of three proxies is the longest.
PATIENCE = 300.0
# Seconds between two looks. Most of them start kubectl, which takes much CPU time.
POLL_INTERVAL = 1.0

wait_until = Wait(PATIENCE, POLL_INTERVAL, Failure).until
