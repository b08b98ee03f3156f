"""A load that makes Homing do the same work in every run: mail clients, a backend, a login process and auth.

All of them live in one thread, which sends one message at a time, and only to a Homing that is idle. So no two events
ever share a turn of Homing's loop, however busy the machine is.
"""

import contextlib
import fnmatch
import os
import pathlib
import selectors
import socket
import ssl
import time
from collections.abc import Callable

# Seconds after which Homing has failed. A debug build under valgrind needs some for its first TLS handshake.
TIMEOUT = 30.0
REJECTION = b" NO [AUTHENTICATIONFAILED] Authentication failed.\r\n"
GREETING = b"* OK [CAPABILITY IMAP4rev1 SASL-IR ID AUTH=PLAIN] ready\r\n"
# A command of 30 bytes and an answer of 200, as in loadgen/examples/mail_proxies.
COMMAND = b"a01 UID FETCH 123456 (FLAGS)\r\n"
UNTAGGED = {
    b"UID": b"* 1 FETCH (UID 123456 FLAGS (".ljust(183, b"x") + b"))\r\n",
    b"CAPABILITY": b"* CAPABILITY IMAP4rev1 SASL-IR ID\r\n",
    b"ID": b"* ID NIL\r\n",
}
AUTH_HANDSHAKE = b"VERSION\t1\t2\nMECH\tPLAIN\tplaintext\nSPID\t1\nCUID\t1\nCOOKIE\t" + b"0" * 32 + b"\nDONE\n"

# Returns when the next message may be sent.
Pause = Callable[[], None]


class LoadError(Exception):
    """Homing has not done what the load expects."""


class Thread:
    """A thread of Homing. Its files in /proc stay open, since they are read before each message."""

    def __init__(self, pid: int, pattern: str) -> None:
        """Waits for the thread whose name matches `pattern`."""
        deadline = time.monotonic() + TIMEOUT
        while not (found := [tid for tid, name in thread_names(pid).items() if fnmatch.fnmatch(name, pattern)]):
            if time.monotonic() > deadline:
                raise LoadError(f"Homing has no thread {pattern}")
            time.sleep(0.1)
        # Threads that it has started may have the same name.
        self.tid = found[0]
        self.stat = os.open(f"/proc/{pid}/task/{self.tid}/stat", os.O_RDONLY)
        self.wchan = os.open(f"/proc/{pid}/task/{self.tid}/wchan", os.O_RDONLY)

    def is_idle(self) -> bool:
        """Whether it waits for an event. The log's pause after a write is no such wait, nor is valgrind's lock."""
        place = os.pread(self.wchan, 64, 0)
        if place == b"0" or b"nanosleep" in place or b"pipe" in place:
            return False
        return os.pread(self.stat, 64, 0).rpartition(b") ")[2].startswith(b"S")


def thread_names(pid: int) -> dict[int, str]:
    """By thread ID, oldest first."""
    names = {}
    for thread in pathlib.Path(f"/proc/{pid}/task").iterdir():
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            names[int(thread.name)] = (thread / "comm").read_text().strip()
    return names


def wait_until_idle(*threads: Thread) -> None:
    """A thread must stand before those that it may wake."""
    deadline = time.monotonic() + TIMEOUT
    while not all(thread.is_idle() for thread in threads):
        if time.monotonic() > deadline:
            raise LoadError("Homing does not become idle")
        time.sleep(0.0003)


def receive(peer: socket.socket) -> bytes:
    """The next bytes from a peer that must stay connected."""
    if not (data := peer.recv(65536)):
        raise LoadError("Homing has closed a connection")
    return data


class Backend:
    """An IMAP server that accepts every password but `wrong-…`. It works only while a client waits for Homing."""

    def __init__(self, address: str, tls: ssl.SSLContext | None = None) -> None:
        """With `tls` each connection begins with a handshake."""
        self.tls = tls
        self.listener = socket.create_server((address, 0))
        self.port: int = self.listener.getsockname()[1]
        self.selector = selectors.DefaultSelector()
        self.selector.register(self.listener, selectors.EVENT_READ)
        self.unread: dict[socket.socket, bytes] = {}
        # Connections that have logged in.
        self.sessions: set[socket.socket] = set()
        # The next password is wrong.
        self.rejects_next = False

    def serve_until_readable(self, client: socket.socket, pause: Pause) -> None:
        self.selector.register(client, selectors.EVENT_READ)
        while (ready := self.next_ready()) is not client:
            self.serve(ready, pause)
        self.selector.unregister(client)

    def serve_until_a_session_ends(self, pause: Pause) -> None:
        before = len(self.sessions)
        while len(self.sessions) == before:
            self.serve(self.next_ready(), pause)

    def reject_next_login(self, pause: Pause) -> None:
        self.rejects_next = True
        while self.rejects_next:
            self.serve(self.next_ready(), pause)

    def next_ready(self) -> socket.socket:
        if not (events := self.selector.select(TIMEOUT)):
            raise LoadError("Homing does not answer")
        ready = events[0][0].fileobj
        assert isinstance(ready, socket.socket)
        return ready

    def serve(self, ready: socket.socket, pause: Pause) -> None:
        pause()
        if ready is self.listener:
            peer, _ = self.listener.accept()
            peer.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            peer.settimeout(TIMEOUT)
            # One of Homing's checks may have given up while it waited here.
            with contextlib.suppress(ssl.SSLError, ConnectionError):
                peer = self.tls.wrap_socket(peer, server_side=True) if self.tls else peer
                peer.sendall(GREETING)
                self.selector.register(peer, selectors.EVENT_READ)
                self.unread[peer] = b""
            return
        try:
            *lines, self.unread[ready] = (self.unread[ready] + receive(ready)).split(b"\r\n")
            ready.sendall(b"".join(self.answer(ready, line) for line in lines))
        except (LoadError, ConnectionError, ssl.SSLError):
            self.selector.unregister(ready)
            self.sessions.discard(ready)
            del self.unread[ready]
            ready.close()

    def answer(self, peer: socket.socket, line: bytes) -> bytes:
        tag, command, *_ = line.split(b" ")
        if command in (b"LOGIN", b"AUTHENTICATE"):
            if b' "wrong-' in line:
                return tag + REJECTION
            if self.rejects_next:
                self.rejects_next = False
                return tag + REJECTION
            self.sessions.add(peer)
        return UNTAGGED.get(command, b"") + tag + b" OK done\r\n"


def tls_context() -> ssl.SSLContext:
    """For full handshakes of TLS 1.3 with the group P-256, which every version of OpenSSL and of Homing has."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.set_ecdh_curve("prime256v1")
    return context


class MailClient:
    """An IMAP connection to Homing. TLS works on buffers, so that each flight waits for the pause too."""

    def __init__(self, address: tuple[str, int], context: ssl.SSLContext | None, backend: Backend,
                 pause: Pause, source: str = "") -> None:
        self.backend = backend
        self.pause = pause
        self.incoming = ssl.MemoryBIO()
        self.outgoing = ssl.MemoryBIO()
        self.tls = context.wrap_bio(self.incoming, self.outgoing, server_hostname="mail.example") if context else None
        pause()
        self.socket = socket.create_connection(address, TIMEOUT, (source, 0))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.expect(b"*")

    def log_in(self, user: str) -> None:
        self.send(f"a LOGIN {user} secret\r\n".encode())
        self.expect(b"a")

    def guess(self, user: str) -> None:
        """Returns when the backend has rejected the password. Homing may delay its own answer."""
        self.send(f"a LOGIN {user} wrong\r\n".encode())
        self.backend.reject_next_login(self.pause)

    def exchange(self) -> None:
        self.send(COMMAND)
        self.expect(b"a01")

    def hang_up(self) -> None:
        """Returns when the backend has closed its end too."""
        self.pause()
        self.socket.close()
        self.backend.serve_until_a_session_ends(self.pause)

    def send(self, line: bytes) -> None:
        (self.tls or self.outgoing).write(line)
        self.flush()

    def flush(self) -> None:
        if self.outgoing.pending:
            self.pause()
            self.socket.sendall(self.outgoing.read())

    def expect(self, tag: bytes, status: bytes = b"OK") -> None:
        """Reads up to the line with this tag, which must have this status."""
        text = b"\r\n"
        while not (text.endswith(b"\r\n") and b"\r\n" + tag + b" " in text):
            text += self.read()
        if b"\r\n" + tag + b" " + status not in text:
            raise LoadError(f"Homing answers {text.strip()!r}")

    def read(self) -> bytes:
        while True:
            with contextlib.suppress(ssl.SSLWantReadError):
                if data := (self.tls or self.incoming).read(65536):
                    return data
            self.flush()
            self.backend.serve_until_readable(self.socket, self.pause)
            self.incoming.write(receive(self.socket))


class LoginProcess:
    """One of Dovecot's login processes, which keeps its connection to Homing, and auth behind Homing."""

    def __init__(self, login_path: pathlib.Path, auth_path: pathlib.Path, pause: Pause) -> None:
        self.pause = pause
        # Equally long in all lookups.
        self.request = 100_000
        self.client = socket.socket(socket.AF_UNIX)
        self.client.settimeout(TIMEOUT)
        with socket.create_server(str(auth_path), family=socket.AF_UNIX) as listener:
            auth_path.chmod(0o666)
            listener.settimeout(TIMEOUT)
            self.client.connect(str(login_path))
            # Homing connects to auth when its client has said something.
            self.client.sendall(b"VERSION\t1\t2\nCPID\t1\n")
            self.auth, _ = listener.accept()
        self.auth.settimeout(TIMEOUT)
        receive(self.auth)
        self.relay(self.auth, AUTH_HANDSHAKE, self.client)

    def look_up(self, user: str) -> None:
        self.request += 1
        request = f"AUTH\t{self.request}\tPLAIN\tservice=imap\tlip=192.0.2.1\trip=192.0.2.7\tresp=AHVzZXIAc2VjcmV0\n"
        self.relay(self.client, request.encode(), self.auth)
        reply = self.relay(self.auth, f"OK\t{self.request}\tuser={user}\tproxy\tpass=secret\n".encode(), self.client)
        if not reply.startswith(f"OK\t{self.request}\t".encode()) or b"\thost=" not in reply:
            raise LoadError(f"Homing answers {reply!r}")

    def relay(self, source: socket.socket, lines: bytes, target: socket.socket) -> bytes:
        """Returns what Homing makes of these lines."""
        self.pause()
        source.sendall(lines)
        arrived = b""
        while arrived.count(b"\n") < lines.count(b"\n"):
            arrived += receive(target)
        return arrived
