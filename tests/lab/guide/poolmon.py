"""A stand-in for poolmon, which Debian does not package. It gives the same commands at the admin socket."""

import contextlib
import socket

from machines import Proxy

# Seconds. A busy machine must not look like a dead backend.
PROBE_TIMEOUT = 30


def greets(address: str) -> bool:
    try:
        with socket.create_connection((address, 143), PROBE_TIMEOUT) as connection:
            return connection.recv(4) == b"* OK"
    except OSError:
        return False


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
