"""A real Dovecot with IMAP, POP3, ManageSieve and LMTP at their usual ports. It needs `isolation.enter`.

    with Dovecot(SITE / "new", "127.0.2.21", Settings("2.4"), ["ann@example.org"]) as new:
        mailbox = read_mailbox(new.login("ann@example.org"))
"""

import os
import re
import signal
import subprocess
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Self

from clients import Login
from dovecot_settings import Settings
from isolation import NOBODY, PATIENCE, ROOT_24, is_listening, make_directory, wait_until
from parts.waiting import Void

# The password of every user.
PASSWORD = "made-up-for-users"
# This login opens each existing account, with the owner's rights.
MASTER_USER = "mover"
MASTER_PASSWORD = "made-up-for-the-master"


class Dovecot:
    """Runs from its creation until `stop`, or the end of a `with` block."""

    def __init__(self, directory: Path, address: str, settings: Settings, users: Iterable[str]) -> None:
        self.directory = directory
        self.address = address
        self.settings = settings
        make_directory(directory / "mail")
        (directory / "masters").write_text(f"{MASTER_USER}:{{PLAIN}}{MASTER_PASSWORD}\n")
        with (directory / "users").open("w") as accounts:
            for user in users:
                home = self.home(user) if settings.has_homes else ""
                accounts.write(f"{user}:{{PLAIN}}{PASSWORD}:{NOBODY}:{NOBODY}::{home}\n")
        self._start()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def stop(self) -> None:
        """Kills all its processes, since an orderly stop takes seconds."""
        with suppress(ProcessLookupError):
            os.killpg(self._process.pid, signal.SIGKILL)
        self._process.wait(PATIENCE)
        ports = [port for port in (24, 110, 143, 4190, self.settings.doveadm_port) if port]
        wait_until("Dovecot's ports are free", lambda: not any(is_listening(self.address, port) for port in ports))

    def restart(self, settings: Settings) -> None:
        """Keeps the accounts and the mail."""
        self.stop()
        self.settings = settings
        self._start()

    def set_fields(self, user: str, fields: str) -> None:
        """Replaces the extra fields of an account. Without a restart Dovecot might miss that for a second."""
        path = self.directory / "users"
        rows = [line.split(":") for line in path.read_text().splitlines()]
        path.write_text("".join(":".join([*row[:6], "", fields] if row[0] == user else row) + "\n" for row in rows))
        self.restart(self.settings)

    def home(self, user: str) -> Path:
        """Where all files of the user are, also if the userdb names no home."""
        return self.directory / "mail" / user

    def login(self, user: str) -> Login:
        return Login(self.address, user, PASSWORD, sieve_port=4190 if self.settings.has_homes else None)

    def doveadm(self, *arguments: str) -> str:
        """The command's output. Raises Void if it fails."""
        command = [*self._command("/usr/bin/doveadm"), *arguments]
        done = subprocess.run(command, input="", capture_output=True, text=True, timeout=PATIENCE, check=False)
        if done.returncode != 0:
            raise Void(f"doveadm {' '.join(arguments)} exits with {done.returncode}: {done.stderr}")
        return done.stdout

    def log(self) -> str:
        return (self.directory / "log").read_text(errors="replace")

    def errors(self) -> str:
        """The log's warnings, and all that is worse."""
        return "\n".join(line for line in self.log().splitlines() if re.search("(Warning|Error|Fatal|Panic):", line))

    def _command(self, program: str) -> list[str]:
        chroot = ["chroot", str(ROOT_24)] if self.settings.version == "2.4" else []
        return [*chroot, program, "-c", str(self.directory / "dovecot.conf")]

    def _start(self) -> None:
        (self.directory / "dovecot.conf").write_text(self.settings.text(self.directory, self.address))
        # Dovecot writes this file when all its ports are open.
        pid_file = self.directory / "run/master.pid"
        pid_file.unlink(missing_ok=True)
        command = [*self._command("/usr/sbin/dovecot"), "-F"]
        with (self.directory / "log").open("a") as log:
            self._process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True
            )
        wait_until("Dovecot has started", lambda: self._process.poll() is not None or pid_file.exists())
        if self._process.poll() is not None:
            raise Void(f"Dovecot at {self.address} does not start:\n{self.log()}")
