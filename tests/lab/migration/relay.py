"""A relay before a doveadm port that lets a test act at the end of a user's first pass.

It holds back the status of the user's first dsync. The mail is copied by then, but for Homing the pass still runs.
"""

import re
import select
import socket
import socketserver
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

from isolation import POLL_INTERVAL

# A command has flags, a user, a name and arguments. Newer versions have a field of options before the user.
DSYNC = re.compile(rb"\t([^\t\n]+)\t(?:backup|sync)\t[^\n]*\n")
# The trial copy before a run names a folder.
TRIAL = b"\t-m\t"
STATUS = re.compile(rb"\n(\+|-[^\n]*)\n")
# A connection ends after this many seconds of silence, or this many reads.
IDLE_TIMEOUT = 300.0
MAX_READS = 100_000
READ_BYTES = 65536

# What to do for each user. The relay removes an action when it begins it.
Actions = dict[str, Callable[[], None]]


@contextmanager
def relay(address: str, port: int, backend_port: int) -> Iterator[Actions]:
    """Listens within the `with` block. An action runs in the thread of its connection."""
    actions: Actions = {}

    class Handler(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            with suppress(ConnectionError), socket.create_connection((address, backend_port), IDLE_TIMEOUT) as backend:
                _forward(self.request, backend, actions)

    class Server(socketserver.ThreadingTCPServer):
        allow_reuse_address = True
        daemon_threads = True
        request_queue_size = socket.SOMAXCONN

    with Server((address, port), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(POLL_INTERVAL,), daemon=True).start()
        try:
            yield actions
        finally:
            server.shutdown()


def _forward(client: socket.socket, backend: socket.socket, actions: Actions) -> None:
    for end in (client, backend):
        end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    commands = answer = b""
    # The user whose dsync runs.
    user = None
    for _ in range(MAX_READS):
        ready = select.select([client, backend], [], [], IDLE_TIMEOUT)[0]
        data = ready[0].recv(READ_BYTES) if ready else b""
        if not data:
            return
        if ready[0] is client:
            commands += data
            if (dsync := DSYNC.search(commands)) and TRIAL not in dsync[0]:
                user = dsync[1].decode()
                commands = answer = b""
            backend.sendall(data)
        else:
            answer += data
            if user in actions and STATUS.search(answer):
                actions.pop(user)()
            client.sendall(data)
