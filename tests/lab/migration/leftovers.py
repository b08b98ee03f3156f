"""Gives the new backend what a site's provisioning, a stray delivery or a full disk leaves there."""

import smtplib
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from account import MAIN_SCRIPT, message
from clients import TIMEOUT, Imap, Sieve, folder_argument
from dovecot import Dovecot
from isolation import NOBODY, make_directory
from parts.namespaces import mount
from plan import Leftover, UserPlan

FOREIGN_FOLDER = ("Stray",)
# Room for the indexes and for some of a user's large messages, but not for all.
SMALL_DISK = "480k"
LARGE_DISK = "64m"


def leave(new: Dovecot, user: UserPlan) -> None:
    """Makes all leftovers but the half copy, which needs a run of Homing."""
    for leftover in user.leftovers:
        match leftover:
            case Leftover.EMPTY_INBOX:
                _open(new, user.name, "INBOX")
            case Leftover.AUTOMATIC_FOLDERS:
                _open(new, user.name, *new.settings.automatic)
            case Leftover.FOREIGN_INBOX:
                _welcome(new, user.name)
            case Leftover.EXPUNGED_WELCOME:
                _welcome(new, user.name)
                remove_mail(new, user)
            case Leftover.FOREIGN_FOLDER:
                name = folder_argument(new.settings.name(FOREIGN_FOLDER))
                with Imap(new.login(user.name)) as imap:
                    imap.command(f"CREATE {name}")
                    imap.command(f"APPEND {name}", message("stray"))
            case Leftover.SAME_SCRIPT | Leftover.OTHER_SCRIPT:
                name = MAIN_SCRIPT if leftover is Leftover.SAME_SCRIPT else "stock"
                with Sieve(new.login(user.name)) as sieve:
                    sieve.put(name, b"# no rules yet\r\n", is_active=True)


def remove_mail(new: Dovecot, user: UserPlan) -> None:
    """Expunges the mail that only the new backend has. Its folder stays."""
    folder = new.settings.name(FOREIGN_FOLDER) if Leftover.FOREIGN_FOLDER in user.leftovers else "INBOX"
    with Imap(new.login(user.name)) as imap:
        for command in (f"SELECT {folder}", "STORE 1:* +FLAGS \\Deleted", "EXPUNGE"):
            imap.command(command)


@contextmanager
def small_disk(home: Path) -> Iterator[None]:
    mount("-t", "tmpfs", "-o", f"size={SMALL_DISK},mode=700,uid={NOBODY},gid={NOBODY}", "tmpfs", make_directory(home))
    try:
        yield
    finally:
        subprocess.run(["umount", "--lazy", home], check=True)


def enlarge_disk(home: Path) -> None:
    mount("-o", f"remount,size={LARGE_DISK}", home)


def _open(new: Dovecot, user: str, *folders: str) -> None:
    with Imap(new.login(user)) as imap:
        for folder in folders:
            imap.command(f"SELECT {folder_argument(new.settings.name((folder,)))}")


def _welcome(new: Dovecot, user: str) -> None:
    with smtplib.LMTP(new.address, 24, "mx.example.net", timeout=TIMEOUT) as lmtp:
        lmtp.sendmail("postmaster@example.org", [user], message("welcome"))
