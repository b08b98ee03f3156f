"""How a dialogue is held, and what counts as its outcome.

A step is bytes that get one reply, or a function that takes the `Connection`. The words of a reply are not compared,
only its kind: ok, more (a challenge), no, later (a temporary failure). In IMAP the tag is compared too.
"""

import base64
import contextlib
import re
import socket
import ssl
import threading
import time
from dataclasses import dataclass

# No dialogue waits this long unless a server hangs.
PATIENCE = 30
# Listeners that expect a PROXY header have their protocol's port plus this.
BEHIND_BALANCER = 1000


class Protocol:
    """What differs between the protocols. `probe` is a command that only a backend obeys."""

    hello = ()

    def auth(self, mechanism, initial=None):
        return b" ".join([self.auth_command, mechanism] + [initial] * (initial is not None)) + b"\r\n"

    def response(self, text):
        return text + b"\r\n"

    def challenge(self, line):
        return line.partition(b" ")[2]


class Imap(Protocol):
    name, port = "imap", 10143
    auth_command, starttls, probe, logout = b"a AUTHENTICATE", b"s STARTTLS", b"y NAMESPACE", b"z LOGOUT"

    def kind(self, line, connection):
        tag, status, *_ = line.split(b" ") + [b""]
        if tag == b"+":
            return "more"
        if tag == b"*" and status != b"BAD" and connection.replies:
            return None
        kind = "ok" if status == b"OK" else "later" if b"[UNAVAILABLE]" in line else "no"
        return f"{tag.decode('latin-1')[:70]}:{kind}"


class Pop3(Protocol):
    name, port = "pop3", 10110
    auth_command, starttls, probe, logout = b"AUTH", b"STLS", b"STAT", b"QUIT"

    def kind(self, line, _):
        kinds = {b"+OK": "ok", b"+ ": "more", b"-ERR [SYS/TEMP]": "later", b"-ERR": "no"}
        return next((kind for start, kind in kinds.items() if line.startswith(start)), None)


class Submission(Protocol):
    name, port = "submission", 10587
    auth_command, starttls, probe, logout = b"AUTH", b"STARTTLS", b"MAIL FROM:<ann@example.org>", b"QUIT"
    hello = (b"EHLO client.example.org\r\n",)

    def kind(self, line, _):
        return None if line[3:4] == b"-" else {b"2": "ok", b"3": "more", b"4": "later", b"5": "no"}[line[:1]]


class Sieve(Protocol):
    name, port = "sieve", 10419
    starttls, probe, logout = b"STARTTLS", b"LISTSCRIPTS", b"LOGOUT"

    def auth(self, mechanism, initial=None):
        return b'AUTHENTICATE "%s"' % mechanism + (b"\r\n" if initial is None else b" " + self.response(initial))

    def response(self, text):
        return b'"%s"\r\n' % text

    def challenge(self, line):
        return line.strip(b'"')

    def kind(self, line, _):
        if re.fullmatch(rb'"[^" ]*"', line) and line not in (b'"STARTTLS"', b'"XCLIENT"'):
            return "more"
        kinds = {b"OK": "ok", b"NO (TRYLATER": "later", b"NO": "no"}
        return next((kind for start, kind in kinds.items() if line.startswith(start)), None)


IMAP, POP3, SUBMISSION, SIEVE = PROTOCOLS = Imap(), Pop3(), Submission(), Sieve()


@dataclass
class Dialogue:
    """`header`: a step before the greeting, which sends a PROXY header."""

    protocol: Protocol
    title: str
    steps: tuple
    header: object = None

    @property
    def name(self):
        return f"{self.protocol.name}: {self.title}"


class Connection:
    """A client. `replies` has the kinds of all replies, and `said` their lines."""

    def __init__(self, proxy, protocol, sock):
        self.proxy, self.protocol, self.sock = proxy, protocol, sock
        self.port = sock.getsockname()[1]
        self.replies, self.said, self.unread = [], [], b""
        self.is_served = False

    def send(self, data):
        # The replies that came before the end count, though the server has closed.
        with contextlib.suppress(ConnectionError):
            self.sock.sendall(data)

    def line(self):
        while b"\n" not in self.unread:
            more = self.sock.recv(65536)
            if not more:
                raise ConnectionResetError
            self.unread += more
        line, _, self.unread = self.unread.partition(b"\n")
        return line.removesuffix(b"\r")

    def reply(self):
        """Reads up to the end of the next reply, and returns its last line."""
        while not (kind := self.protocol.kind(line := self.line(), self)):
            pass
        self.replies.append(kind)
        self.said.append(line[:100].decode("latin-1"))
        return line

    def ask(self, data):
        self.send(data)
        return self.reply()

    def answer(self, message):
        """Answers the last reply, if it is a challenge. Servers may end an exchange with or without one."""
        if self.replies[-1] == "more":
            self.replies.pop()
            self.ask(self.protocol.response(base64.b64encode(message)))

    def start_tls(self):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        self.sock = context.wrap_socket(self.sock)
        if self.protocol is SIEVE:
            self.reply()

    def hold(self, dialogue):
        if dialogue.header:
            dialogue.header(self)
        self.reply()
        for step in dialogue.steps:
            step(self) if callable(step) else self.ask(step)
        self.ask(self.protocol.probe + b"\r\n")
        self.is_served = self.replies[-1].endswith("ok")
        self.ask(self.protocol.logout + b"\r\n")
        # A reply too many is a difference too.
        while True:
            self.reply()


class Proxy:
    """Dovecot or Homing."""

    # The backend's log names a dialogue by the client's port, so no port serves twice.
    ports, lock = set(), threading.Lock()

    def __init__(self, name, address, client_address):
        self.name, self.address, self.client_address = name, address, client_address

    def bind(self):
        for _ in range(100):
            sock = socket.socket()
            sock.bind((self.client_address, 0))
            with self.lock:
                if (port := sock.getsockname()[1]) not in self.ports:
                    self.ports.add(port)
                    return sock
            sock.close()
        raise RuntimeError("no unused port")

    def hold(self, dialogue):
        connection = Connection(self, dialogue.protocol, self.bind())
        connection.sock.settimeout(PATIENCE)
        connection.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        connection.sock.connect((self.address, dialogue.protocol.port + BEHIND_BALANCER * bool(dialogue.header)))
        try:
            connection.hold(dialogue)
        except (ConnectionError, ssl.SSLEOFError):
            pass
        except TimeoutError:
            connection.replies.append(f"{self.name}-hangs")
        connection.sock.close()
        return connection


def pipelined(*commands):
    """A step: several commands in one packet."""

    def step(connection):
        connection.send(b"".join(commands))
        for _ in commands:
            connection.reply()

    return step


def in_pieces(command, size):
    """A step: one command in packets of `size` bytes."""

    def step(connection):
        for at in range(0, len(command), size):
            connection.send(command[at : at + size])
            time.sleep(0.002)
        connection.reply()

    return step


def starttls(command):
    """A step: begins TLS if the server agrees."""

    def step(connection):
        connection.ask(command)
        if connection.replies[-1].endswith("ok"):
            connection.start_tls()

    return step
