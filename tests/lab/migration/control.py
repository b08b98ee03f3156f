#!/usr/bin/env python3
"""Shows that the judge sees each kind of loss, at a real Dovecot 2.3 and a real 2.4. Homing takes no part.

Each case reads a mailbox, damages it, and reads it again. The judge must name exactly the expected kinds, whichever
side it takes for the old one. Needs root and `tests/setup.sh`.
"""

import os
import sys
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))

import isolation
from account import message
from clients import Imap, Sieve
from dovecot import Dovecot
from dovecot_settings import Namespace, Settings
from judge import KINDS, differences, lost_mail, read_mailbox

NAMESPACES = (Namespace("Hidden", is_hidden=True), Namespace("Unlisted", listing="no"))
FOLDERS = ("Work", "Projects/2024", "Hidden/Old", "Unlisted/Old")
EXPUNGE = ("STORE 1 +FLAGS (\\Deleted)", "EXPUNGE")

# It gets the server and the user.
Damage = Callable[[Dovecot, str], object]


def by_imap(*commands: str) -> Damage:
    def damage(server: Dovecot, user: str) -> None:
        with Imap(server.login(user)) as imap:
            for command in commands:
                imap.command(command)

    return damage


def by_sieve(command: str, literal: bytes | None = None) -> Damage:
    def damage(server: Dovecot, user: str) -> None:
        with Sieve(server.login(user)) as sieve:
            sieve.command(command, literal)

    return damage


def on_disk(change: Callable[[Path], object]) -> Damage:
    """Changes the file of the message in Work, and removes what Dovecot has cached of it."""

    def damage(server: Dovecot, user: str) -> None:
        folder = server.home(user) / "maildir/.Work"
        change(next((folder / "cur").iterdir()))
        (folder / "dovecot.index.cache").unlink()

    return damage


def rewrite(file: Path, old: bytes, new: bytes) -> None:
    """Keeps the time of the file, which is the arrival date."""
    before = file.stat()
    file.write_bytes(file.read_bytes().replace(old, new))
    os.utime(file, (before.st_atime, before.st_mtime))


def drop_last_line(file: Path) -> None:
    """The name of the file has the sizes, so it changes too, also in the list of UIDs."""
    rewrite(file, file.read_bytes().splitlines(keepends=True)[-1], b"")
    name, flags = file.name.split(":")
    rewrite(file.parents[1] / "dovecot-uidlist", name.encode(), b"shorter")
    file.rename(file.with_name(f"shorter:{flags}"))
    for index in file.parents[1].glob("dovecot.index.log*"):
        index.unlink()


def change_uid_validity(server: Dovecot, user: str) -> None:
    server.doveadm("mailbox", "update", "-u", user, "--uid-validity", "7", "Work")


def change_uidl_format(server: Dovecot, _user: str) -> None:
    uid = "%u" if server.settings.version == "2.3" else "%{uid}"
    server.restart(replace(server.settings, more=f"pop3_uidl_format = UID{uid}"))


def change_time_zone(server: Dovecot, _user: str) -> None:
    value = "= TZ=EST5" if server.settings.version == "2.3" else "{\nTZ = EST5\n}"
    server.restart(replace(server.settings, more=f"import_environment {value}"))


def change_prefix(server: Dovecot, _user: str) -> None:
    server.restart(replace(server.settings, prefix="INBOX.", separator="."))


# What happens, the kinds that the judge must name, and whether mail is gone.
CASES: list[tuple[str, set[str], bool, Damage]] = [
    ("the judge has read the mailbox", set(), False, by_imap()),
    ("\\Recent is gone", set(), False, by_imap("SELECT Work")),
    ("the prefix and the separator differ", set(), False, change_prefix),
    ("the time zone differs", set(), False, change_time_zone),
    ("an empty folder is gone", {"folders"}, False, by_imap("DELETE Empty")),
    ("a folder without a parent is gone", {"folders"}, True, by_imap("DELETE Projects/2024")),
    ("a hidden namespace has lost a folder", {"folders"}, True, by_imap("DELETE Hidden/Old")),
    ("an unlisted namespace has lost a folder", {"folders"}, True, by_imap("DELETE Unlisted/Old")),
    ("a message is gone", {"messages"}, True, by_imap("SELECT Work", *EXPUNGE)),
    ("a message is doubled", {"messages"}, False, by_imap("SELECT Work", "COPY 1 Work")),
    ("one byte of a body differs", {"messages"}, True, on_disk(lambda file: rewrite(file, b"here", b"hare"))),
    ("a message is cut short", {"messages", "sizes"}, True, on_disk(drop_last_line)),
    ("a message has another UID", {"uids"}, False, by_imap("SELECT Work", "COPY 1 Work", *EXPUNGE)),
    ("the UIDVALIDITY differs", {"uids"}, False, change_uid_validity),
    ("an arrival date differs", {"dates"}, False, on_disk(os.utime)),
    ("a flag is gone", {"flags"}, False, by_imap("SELECT Work", "STORE 1 -FLAGS (\\Flagged)")),
    ("a keyword is gone", {"flags"}, False, by_imap("SELECT Work", "STORE 1 -FLAGS ($Label1)")),
    ("a client has read a message", {"flags"}, False, by_imap("SELECT INBOX", "FETCH 1 BODY[]")),
    ("the UIDLs have another format", {"uidls"}, False, change_uidl_format),
    ("a subscription is gone", {"subscriptions"}, False, by_imap("UNSUBSCRIBE Work")),
    ("an unlisted namespace has lost a subscription", {"subscriptions"}, False, by_imap("UNSUBSCRIBE Unlisted/Old")),
    ("a script is gone", {"sieve"}, False, by_sieve('DELETESCRIPT "spare"')),
    ("a script has another text", {"sieve"}, False, by_sieve('PUTSCRIPT "main"', b"stop;\r\n")),
    ("a script has other line ends", {"sieve"}, False, by_sieve('PUTSCRIPT "main"', b"keep;\n")),
    ("no script is active", {"sieve"}, False, by_sieve('SETACTIVE ""')),
    ("an ACL is gone", {"acl"}, False, by_imap("DELETEACL Work ben")),
    ("an ACL has other rights", {"acl"}, False, by_imap("SETACL Work ben lrw")),
    ("a folder's entry differs", {"metadata"}, False, by_imap('SETMETADATA Work (/shared/comment "other")')),
    ("an entry of the server is gone", {"metadata"}, False, by_imap('SETMETADATA "" (/private/comment NIL)')),
]


def fill(server: Dovecot, user: str) -> None:
    with Imap(server.login(user)) as imap:
        for folder in (*FOLDERS, "Empty"):
            imap.command(f"CREATE {folder}")
        for folder in ("INBOX", *FOLDERS):
            imap.command(f"SUBSCRIBE {folder}")
            imap.command(f'APPEND {folder} (\\Flagged $Label1) "01-Feb-2020 10:00:00 +0100"', message(folder))
        imap.command("SETACL Work ben lr")
        imap.command('SETMETADATA Work (/shared/comment "first")')
        imap.command('SETMETADATA "" (/private/comment "first")')
    with Sieve(server.login(user)) as sieve:
        sieve.put("main", b"keep;\r\n", is_active=True)
        sieve.put("spare", b"keep;\r\n")


def count_failures(version: str) -> int:
    settings = Settings(version, namespaces=NAMESPACES, has_acl=True, has_metadata=True)
    users = [f"user{number}@example.org" for number in range(len(CASES))]
    failures = 0
    with Dovecot(isolation.SITE / version, "127.0.2.11", settings, users) as server:
        for user, (name, kinds, is_mail_gone, damage) in zip(users, CASES, strict=True):
            if server.settings != settings:
                server.restart(settings)
            fill(server, user)
            before = read_mailbox(server.login(user))
            damage(server, user)
            after = read_mailbox(server.login(user))
            forward = differences(before, after)
            # A UIDNEXT may rise, but not fall.
            backward = [found for found in differences(after, before) if "UIDNEXT" not in found.text]
            is_named = all({found.kind for found in direction} == kinds for direction in (forward, backward))
            is_right = is_named and bool(lost_mail(before, after)) == is_mail_gone
            verdict = "; ".join(map(str, forward)) or "no difference"
            print(f"{'ok' if is_right else 'FAILED'}: Dovecot {version}, {name}: {verdict}")
            failures += not is_right
        if failures:
            print(server.errors())
    return failures


def main() -> None:
    if untested := set(KINDS).difference(*(kinds for _, kinds, _, _ in CASES)):
        sys.exit(f"these kinds have no case: {', '.join(sorted(untested))}")
    isolation.enter(needs_homing=False)
    if failures := sum(count_failures(version) for version in ("2.3", "2.4")):
        sys.exit(f"wrong verdicts: {failures}")


if __name__ == "__main__":
    main()
