"""The clients and the backend of benches/certificates.py."""

import collections
import concurrent.futures
import contextlib
import functools
import itertools
import multiprocessing
import os
import socket
import ssl
import time
from collections.abc import Callable, Iterator

import lockstep
import proxy_rig
from certificate_folders import AUTHORITY, FIRST_SERIAL, host

Address = tuple[str, int]
# Seconds for which anything is awaited.
PATIENCE = 60
NOOP_INTERVAL = 0.005
STRANGER = f"{proxy_rig.NET}.10.1"
# Below the 50 logins at a time that Homing allows one address.
STRANGER_CONNECTIONS = 32


@functools.cache
def context() -> ssl.SSLContext:
    return ssl.create_default_context(cafile=AUTHORITY / "root.pem")


def connect(address: Address, number: int, timeout: float = PATIENCE) -> ssl.SSLSocket:
    """Verifies the chain, and that it is for this customer."""
    return context().wrap_socket(socket.create_connection(address, timeout), server_hostname=host(number))


def served_serial(address: Address, number: int, timeout: float = PATIENCE) -> int | None:
    """`None`: the server shows no valid certificate for this customer."""
    try:
        with connect(address, number, timeout) as client:
            return int(str((client.getpeercert() or {})["serialNumber"]), 16) - FIRST_SERIAL
    except OSError:
        return None


def longest_pause(address: Address, event: Callable[[], None]) -> float:
    """The longest wait of a session for the answer to NOOP while `event` runs, in seconds."""
    with connect(address, 0) as client, client.makefile("rb") as lines:

        def ask(command: bytes) -> float:
            began = time.monotonic()
            client.sendall(b"a " + command + b"\r\n")
            answer = next((line for line in lines if line.startswith(b"a ")), b"")
            if not answer.startswith(b"a OK"):
                raise lockstep.LoadError(f"the session's {command!r} got {answer!r}")
            return time.monotonic() - began

        lines.readline()
        ask(b"LOGIN ann@example.org secret")
        longest = 0.0
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            running = pool.submit(event)
            while not running.done():
                longest = max(longest, ask(b"NOOP"))
                time.sleep(NOOP_INTERVAL)
            running.result()
        return longest


@contextlib.contextmanager
def in_background(work: Callable[[], None]) -> Iterator[None]:
    """Runs endless work in a process, where it cannot hold the interpreter's lock against a timed client."""
    process = multiprocessing.get_context("fork").Process(target=work, daemon=True)
    process.start()
    try:
        yield
        if not process.is_alive():
            raise lockstep.LoadError(f"{work.__name__} has failed")
    finally:
        process.kill()
        process.join()


@contextlib.contextmanager
def backend() -> Iterator[int]:
    """Runs a mock backend, and gives its port."""
    server = lockstep.Backend(proxy_rig.BACKENDS[0])

    def serve() -> None:
        while True:
            with contextlib.suppress(lockstep.LoadError, ConnectionError):
                server.serve(server.next_ready(), lambda: None)

    with in_background(serve):
        yield server.port


@contextlib.contextmanager
def stranger(address: Address, numbers: range) -> Iterator[Callable[[], int]]:
    """Sends a ClientHello for each of these customers in turn, and hangs up at the answer. Gives a function that
    counts the answers."""
    outgoing = ssl.MemoryBIO()
    with contextlib.suppress(ssl.SSLWantReadError):
        context().wrap_bio(ssl.MemoryBIO(), outgoing, server_hostname=host(0)).do_handshake()
    hello = outgoing.read()
    answers = multiprocessing.RawValue("q")

    def send_hellos() -> None:
        # The timed client has the same CPU.
        os.nice(5)
        waiting: collections.deque[socket.socket] = collections.deque()
        for number in itertools.cycle(numbers):
            with contextlib.suppress(ConnectionError):
                client = socket.create_connection(address, PATIENCE, (STRANGER, 0))
                client.sendall(hello.replace(host(0).encode(), host(number).encode()))
                waiting.append(client)
                if len(waiting) == STRANGER_CONNECTIONS:
                    with waiting.popleft() as oldest:
                        # A handshake record, and no alert.
                        answers.value += oldest.recv(1) == b"\x16"

    with in_background(send_hellos):
        yield lambda: answers.value
