"""Whether a server is there."""

import socket


def accepts(address: str, port: int) -> bool:
    """Whether a TCP connection succeeds within a second."""
    try:
        socket.create_connection((address, port), timeout=1).close()
    except OSError:
        return False
    return True


def greeting(address: str, port: int, timeout: float) -> bytes:
    """The first bytes that a server sends. Empty if it refuses the connection, or is silent."""
    try:
        with socket.create_connection((address, port), timeout) as connection:
            return connection.recv(100)
    except OSError:
        return b""
