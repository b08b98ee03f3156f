"""Phones that are slow, or have lost their network.

They connect to a proxy themselves, with a PROXY header. HAProxy would acknowledge their bytes for them.
"""

import ctypes
import socket
import ssl
import struct
import time

from parts.mail_clients import CLIENT_ERRORS, CLIENT_TIMEOUT, Imap
from parts.waiting import Failure, expect

PROXY = ("10.1.0.2", 993)
SOURCE = "198.51.100.200"
SO_ATTACH_FILTER = 26
# A filter of one instruction, which returns 0: it drops every packet.
DROP_ALL = struct.pack("HBBI", 0x06, 0, 0, 0)
PHOTOS = b"Subject: photos\r\n\r\n" + (b"x" * 78 + b"\r\n") * 1500
BYTES_A_SECOND = 8000


class Phone(Imap):
    """Is logged in and has its INBOX open. Its kernel takes little more than it has read."""

    def __init__(self, name: str, tls: ssl.SSLContext) -> None:
        super().__init__(PROXY, SOURCE, tls)
        self.login(name, "secret")
        self.open_inbox()

    def _dial(self, timeout: float) -> socket.socket:
        plain = socket.socket()
        plain.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        plain.settimeout(timeout)
        plain.connect(PROXY)
        plain.sendall(f"PROXY TCP4 {SOURCE} {PROXY[0]} {plain.getsockname()[1]} {PROXY[1]}\r\n".encode())
        return plain

    def vanish_in_idle(self) -> None:
        """The response to its IDLE is never acknowledged."""
        program = ctypes.create_string_buffer(DROP_ALL)
        self.sock.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, struct.pack("HP", 1, ctypes.addressof(program)))
        self.send(b"i IDLE\r\n")

    def return_after_idle(self, name: str) -> None:
        """Waits in IDLE until the session is ended, and logs in again."""
        self.send(b"i IDLE\r\n")
        self.sock.settimeout(2 * CLIENT_TIMEOUT)
        self.file.read()
        self.hang_up()
        Phone(name, self._tls).logout()

    def fetch_slowly_and_delete(self) -> None:
        """Fetches a new mail in 15 s. The session must last until the mail is deleted."""
        self.append("INBOX", None, None, PHOTOS)
        self.send(b"f FETCH * BODY.PEEK[]\r\n")
        while not (line := self.readline()).startswith(b"f "):
            expect(line, "the slow download was cut off")
            time.sleep(len(line) / BYTES_A_SECOND)
        try:
            self.store("*", "+FLAGS", "\\Deleted")
            self.expunge()
            self.logout()
        except CLIENT_ERRORS as error:
            raise Failure(f"the slow phone could not delete its mail: {error}") from error
