"""A stand-in for poolmon, which Debian does not package. It gives the same commands at the admin socket."""

import contextlib

from machines import Proxy
from parts.ports import greeting

# Seconds. A busy machine must not look like a dead backend.
PROBE_TIMEOUT = 30


def greets(address: str) -> bool:
    return greeting(address, 143, PROBE_TIMEOUT).startswith(b"* OK")


def scan(host: Proxy) -> None:
    """One round, if the unit `poolmon` runs at this host."""
    if not host.path("/run/poolmon").exists():
        return
    # The director may be restarting.
    with contextlib.suppress(OSError):
        for address, is_up in host.backends_up().items():
            works = greets(address)
            if works and not is_up:
                host.ask_director("HOST-UP", address)
            elif is_up and not works:
                host.ask_director("HOST-DOWN", address)
                host.ask_director("HOST-FLUSH", address)
