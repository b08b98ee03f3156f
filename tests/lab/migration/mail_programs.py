"""Real programs around a migration: Postfix delivers, mbsync and fetchmail download. They need `isolation.enter`."""

import re
import shutil
import smtplib
import subprocess
import threading
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from clients import Login
from isolation import PATIENCE, is_listening, wait_until
from parts.namespaces import mount
from parts.waiting import Void

MTA = "127.0.3.1"
# Seconds between two mails of a stream, and the most that it sends.
MAIL_INTERVAL = 0.2
MAX_MAILS = 3000
SERVICES = f"""\
{MTA}:25 inet n - n - - smtpd
pickup unix n - n 60 1 pickup
cleanup unix n - n - 0 cleanup
qmgr unix n - n 300 1 qmgr
rewrite unix - - n - - trivial-rewrite
bounce unix - - n - 0 bounce
defer unix - - n - 0 bounce
trace unix - - n - 0 bounce
flush unix n - n - 0 flush
proxymap unix - - n - - proxymap
showq unix n - n - - showq
error unix - - n - - error
retry unix - - n - - error
virtual unix - n n - - virtual
lmtp unix - - n - - lmtp
scache unix - - n - 1 scache
postlog unix-dgram n - n - 1 postlogd
"""


def run(*command: str | Path, text: str = "", statuses: tuple[int, ...] = (0,)) -> str:
    """The command's output. Raises Void if it exits with another status."""
    done = subprocess.run(command, input=text, capture_output=True, text=True, timeout=PATIENCE, check=False)
    if done.returncode not in statuses:
        raise Void(f"{command[0]} exits with {done.returncode}:\n{done.stdout}{done.stderr}")
    return done.stdout


def message(subject: str) -> bytes:
    return f"From: eve@example.net\r\nSubject: {subject}\r\n\r\nHello.\r\n.\r\nFrom here on\r\n".encode()


def subjects(text: bytes) -> Counter[str]:
    """How often each subject is in these messages."""
    return Counter(found.decode() for found in re.findall(rb"(?m)^Subject: ([^\r\n]*)", text))


class Postfix:
    """Runs until the namespaces end. Each mail goes to all recipients."""

    def __init__(self, directory: Path, recipients: list[str], settings: str) -> None:
        self._recipients = recipients
        # The subjects of all mail that Postfix has accepted.
        self.accepted: list[str] = []
        # Debian keeps Postfix's own scripts there.
        shutil.copytree("/etc/postfix", directory / "etc")
        (directory / "queue").mkdir()
        (directory / "etc/master.cf").write_text(SERVICES)
        lines = [
            "compatibility_level = 3.6",
            "myhostname = mx.example.net",
            "mydestination =",
            "alias_maps =",
            "inet_protocols = ipv4",
            "mynetworks = 127.0.0.0/8",
            "smtpd_peername_lookup = no",
            "in_flow_delay = 0",
            "default_transport = error",
            f"queue_directory = {directory}/queue",
            f"data_directory = {directory}/data",
            f"maillog_file_prefixes = {directory}",
            f"maillog_file = {directory}/log",
            "queue_run_delay = 1s",
            "minimal_backoff_time = 2s",
            "maximal_backoff_time = 2s",
        ]
        self._settings = directory / "etc/main.cf"
        self._settings.write_text("\n".join([*lines, settings, ""]))
        mount("--bind", directory / "etc", "/etc/postfix")
        run("postfix", "start")
        wait_until("Postfix listens", lambda: is_listening(MTA, 25))

    def add_settings(self, settings: str) -> None:
        with self._settings.open("a") as file:
            file.write(settings)
        run("postfix", "reload")

    def send(self, topic: str) -> None:
        subject = f"{topic} {len(self.accepted)}"
        with smtplib.SMTP(MTA, 25, "client.example.net", PATIENCE) as client:
            client.sendmail("eve@example.net", self._recipients, message(subject))
        self.accepted.append(subject)

    @contextmanager
    def stream(self) -> Iterator[None]:
        """Mail arrives from before the `with` block until after it."""
        is_over = threading.Event()

        def send_all() -> None:
            for _ in range(MAX_MAILS):
                self.send("news")
                if is_over.wait(MAIL_INTERVAL):
                    return
            raise Void("the stream of mail has ended too early")

        with ThreadPoolExecutor(1) as pool:
            sender = pool.submit(send_all)
            try:
                self.wait_for_mail()
                yield
                self.wait_for_mail()
            finally:
                is_over.set()
                sender.result()

    def wait_for_mail(self) -> None:
        """Waits until the stream has brought a few more."""
        enough = len(self.accepted) + 5
        wait_until("Postfix has accepted more mail", lambda: len(self.accepted) >= enough)

    def flush(self) -> None:
        run("postqueue", "-f")
        wait_until("Postfix's queue is empty", lambda: not run("postqueue", "-j"))


class Downloads:
    """One user's mbsync and fetchmail. Both leave the mail on the server, and remember what they have."""

    def __init__(self, directory: Path, login: Login) -> None:
        self._directory = directory
        (directory / "mail").mkdir(parents=True)
        (directory / "mbsyncrc").write_text(
            f"IMAPStore server\nHost {login.address}\nUser {login.user}\nPass {login.password}\n"
            "SSLType None\nAuthMechs LOGIN\n\n"
            f"MaildirStore disk\nPath {directory}/mail/\nInbox {directory}/mail/INBOX\nSubFolders Verbatim\n\n"
            "Channel all\nFar :server:\nNear :disk:\nPatterns *\nCreate Near\nSync Pull\nSyncState *\n"
        )
        (directory / "fetchmailrc").touch(0o600)
        (directory / "fetchmailrc").write_text(
            f'set idfile "{directory}/uidls"\nset pidfile "{directory}/pid"\n'
            f"poll {login.address} no dns protocol pop3 uidl auth password\n"
            f'user "{login.user}" password "{login.password}" sslproto "" keep mda "cat >>{directory}/fetched"\n'
        )

    def by_imap(self) -> Counter[str]:
        """Runs mbsync, which fails on a new UIDVALIDITY. Returns the subjects of all its downloads so far."""
        run("mbsync", "--config", self._directory / "mbsyncrc", "all")
        return subjects(b"".join(file.read_bytes() for file in self._directory.rglob("*,U=*")))

    def by_pop3(self) -> Counter[str]:
        """Runs fetchmail, which exits with 1 without new mail. Returns the subjects of all its downloads so far."""
        run("fetchmail", "--fetchmailrc", self._directory / "fetchmailrc", statuses=(0, 1))
        return subjects((self._directory / "fetched").read_bytes())
