"""Small clients for IMAP and ManageSieve. Both protocols have the same atoms, strings, literals and lists."""

import base64
import re
import socket
from dataclasses import dataclass
from typing import Any, Self

# Seconds for one read or write.
TIMEOUT = 120.0
# Limits far above what the largest test mailbox needs. They end the test if a server never stops.
MAX_LINE_BYTES = 1 << 20
MAX_LINES = 1_000_000

TOKEN = re.compile(rb'"(?P<quoted>(?:[^"\\]|\\.)*)"|~?\{(?P<literal>\d+)\+?\}\r\n|[()]|[^\s()]+')
# The rest of such a line is free text.
IMAP_STATUS = re.compile(rb"(\*|tag) (OK|NO|BAD|BYE)\b ?(.*)")

# Bytes for an atom or a string, None for NIL, and a further list for parentheses.
Response = list[Any]


class Rejected(Exception):
    """The server has not answered a command with OK."""


@dataclass(frozen=True)
class Login:
    """An account at a server. A port of None leaves that protocol out."""

    address: str
    user: str
    password: str
    imap_port: int = 143
    pop3_port: int | None = 110
    sieve_port: int | None = 4190


def quoted(text: str) -> str:
    return '"' + re.sub(r'(["\\])', r"\\\1", text) + '"'


def folder_argument(name: str) -> str:
    """A folder's name for an IMAP command: quoted, in modified UTF-7."""

    def encode(run: re.Match[str]) -> str:
        return "&" + base64.b64encode(run[0].encode("utf-16-be"), b"+,").decode().rstrip("=") + "-"

    return quoted(re.sub(r"[^ -~]+", encode, name.replace("&", "&-")))


def folder_name(encoded: bytes) -> str:
    """Decodes modified UTF-7."""

    def decode(run: re.Match[str]) -> str:
        return base64.b64decode(run[1] + "==", b"+,").decode("utf-16-be") if run[1] else "&"

    return re.sub(r"&([A-Za-z0-9+,]*)-", decode, encoded.decode())


class Connection:
    """Reads responses. The end of a `with` block logs out."""

    def __init__(self, address: str, port: int) -> None:
        self._socket = socket.create_connection((address, port), TIMEOUT)
        self._input = self._socket.makefile("rb")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        with self._socket, self._input:
            if failure is None:
                self.command("LOGOUT")

    def command(self, text: str, literal: bytes | None = None) -> list[Response]:
        """The responses before the final OK. The literal is the last argument. Raises Rejected."""
        raise NotImplementedError

    def _line(self) -> bytes:
        line = self._input.readline(MAX_LINE_BYTES)
        if not line.endswith(b"\n"):
            raise ConnectionError(f"the server has not finished its line: {line[:200]!r}")
        return line

    def _response(self, line: bytes) -> Response:
        """Parses the response that begins with this line, and reads its literals."""
        lists: list[Response] = [[]]
        for _ in range(MAX_LINES):
            for token in TOKEN.finditer(line):
                if token["literal"]:
                    lists[-1].append(self._input.read(int(token["literal"])))
                    break
                if token["quoted"] is not None:
                    lists[-1].append(re.sub(rb"\\(.)", rb"\1", token["quoted"]))
                elif token[0] == b"(":
                    lists.append([])
                elif token[0] == b")":
                    finished = lists.pop()
                    lists[-1].append(finished)
                else:
                    lists[-1].append(None if token[0] == b"NIL" else token[0])
            else:
                return lists[0]
            line = self._line()
        raise ConnectionError("a response has no end")


class Imap(Connection):
    """A logged-in IMAP session. Responses lack their `*`. An untagged status is its word and its whole text."""

    def __init__(self, login: Login) -> None:
        super().__init__(login.address, login.imap_port)
        self._line()
        self.command(f"LOGIN {quoted(login.user)} {quoted(login.password)}")

    def command(self, text: str, literal: bytes | None = None) -> list[Response]:
        size = "" if literal is None else f" {{{len(literal)}}}"
        self._socket.sendall(f"tag {text}{size}\r\n".encode())
        responses: list[Response] = []
        for _ in range(MAX_LINES):
            line = self._line()
            status = IMAP_STATUS.match(line)
            if literal is not None and line.startswith(b"+"):
                self._socket.sendall(literal + b"\r\n")
            elif not status:
                responses.append(self._response(line)[1:])
            elif status[1] == b"*":
                responses.append([status[2], status[3]])
            elif status[2] == b"OK":
                return responses
            else:
                raise Rejected(f"{text}: {line.decode(errors='replace').strip()}")
        raise ConnectionError(f"the answer to {text} has no end")

    def ask(self, text: str, word: str) -> list[Response]:
        """The rest of each response that begins with the word."""
        return [response[1:] for response in self.command(text) if response[0] == word.encode()]


class Sieve(Connection):
    """A logged-in ManageSieve session."""

    def __init__(self, login: Login) -> None:
        if login.sieve_port is None:
            raise ValueError(f"{login.address} has no ManageSieve")
        super().__init__(login.address, login.sieve_port)
        self._answer("the greeting")
        credentials = base64.b64encode(f"\0{login.user}\0{login.password}".encode()).decode()
        self.command(f'AUTHENTICATE "PLAIN" "{credentials}"')

    def command(self, text: str, literal: bytes | None = None) -> list[Response]:
        rest = b"" if literal is None else b" {%d+}\r\n%s" % (len(literal), literal)
        self._socket.sendall(text.encode() + rest + b"\r\n")
        return self._answer(text)

    def put(self, name: str, script: bytes, *, is_active: bool = False) -> None:
        self.command(f"PUTSCRIPT {quoted(name)}", script)
        if is_active:
            self.command(f"SETACTIVE {quoted(name)}")

    def _answer(self, what: str) -> list[Response]:
        responses: list[Response] = []
        for _ in range(MAX_LINES):
            line = self._line()
            response = self._response(line)
            if line.startswith(b"OK"):
                return responses
            if line.startswith((b"NO", b"BYE")):
                raise Rejected(f"{what}: {response}")
            responses.append(response)
        raise ConnectionError(f"the answer to {what} has no end")
