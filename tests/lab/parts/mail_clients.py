"""Parts of mail clients. What a client does and notes belongs to its lab, beside the judge."""

import imaplib
import socket
import ssl
import threading
import time
from collections.abc import Callable

# Seconds, after which mail clients give up.
CLIENT_TIMEOUT = 60
# What a lost connection or a rejected command raises. Errors of smtplib are OSErrors.
CLIENT_ERRORS = (OSError, imaplib.IMAP4.error)


def message(subject: str) -> bytes:
    """About 1.5 KB. Each line names the mail, so that a mix of two mails shows."""
    return (f"Subject: {subject}\r\n\r\n" + f"{subject} {'x' * 60}\r\n" * 20).encode()


def repeat(step: Callable[[], object], pause: float, on_error: Callable[[str, Exception], None]) -> None:
    """Takes a step again and again, in a thread that ends with the test. `on_error` gets the step's name."""

    def loop() -> None:
        while threading.main_thread().is_alive():
            try:
                step()
            except Exception as error:  # noqa: BLE001 - a dead observer would let everything pass
                on_error(step.__name__, error)
            time.sleep(pause)

    threading.Thread(target=loop, daemon=True).start()


class Imap(imaplib.IMAP4):
    """A connection from the address `source`. With `tls` the certificate must be that of mail.example.org."""

    def __init__(self, server: tuple[str, int], source: str, tls: ssl.SSLContext | None) -> None:
        self._source = source
        self._tls = tls
        super().__init__(*server, CLIENT_TIMEOUT)

    def _create_socket(self, timeout: float) -> socket.socket:
        plain = self._dial(timeout)
        return self._tls.wrap_socket(plain, server_hostname="mail.example.org") if self._tls else plain

    def _dial(self, timeout: float) -> socket.socket:
        return socket.create_connection((self.host, self.port), timeout, (self._source, 0))

    def open_inbox(self) -> None:
        status, response = self.select()
        if status != "OK":
            raise self.error(f"INBOX does not open: {response}")

    def hang_up(self) -> None:
        self.file.close()
        self.sock.close()
