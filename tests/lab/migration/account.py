"""What a planned user does with a mail client: fill the mailbox, and change it during the first pass."""

from datetime import datetime, timedelta, timezone
from random import Random

from clients import Imap, Login, Sieve, folder_argument
from dovecot_settings import Settings
from plan import DOMAIN, Change, Leftover, UserPlan
from snapshot import INBOX, FolderPath

FLAGS = ("\\Seen", "\\Answered", "\\Flagged", "\\Draft", "\\Deleted", "$Forwarded", "$Label1", "NonJunk", "to-do")
# This name is no account, so an ACL for it shares nothing.
FORMER_COLLEAGUE = f"retired@{DOMAIN}"
SHARED_FOLDER: FolderPath = ("Team",)
MAIN_SCRIPT = "filters"
SPARE_SCRIPT = "f\u00fcr den Urlaub"
SCRIPTS = {
    MAIN_SCRIPT: '# before\nrequire "fileinto";\nif header :contains "subject" "\\"bill\\"" {\n\tfileinto "Work";\n}\n',
    SPARE_SCRIPT: 'require "vacation";\nvacation text:\nGr\u00fc\u00dfe\n..\n..and a dot\n\nOK\n.\n;',
}
# Lines of 64 bytes. Six such messages are more than a small disk holds.
LARGE_MESSAGE_LINES = 1600


def message(subject: str, lines: int = 1) -> bytes:
    """A message with 8-bit text, and with lines that POP3 and mbox would escape."""
    head = f"From: eve@example.net\nSubject: {subject}\nContent-Type: text/plain; charset=utf-8\n\n"
    body = "Gr\u00fc\u00dfe\n.\nFrom here on\n" + f"{subject:62.62}\n" * lines
    return (head + body).replace("\n", "\r\n").encode()


class Account:
    """The messages, flags and dates follow from the seed and the user's name."""

    def __init__(self, seed: int, user: UserPlan, settings: Settings, login: Login) -> None:
        self._dice = Random(f"{seed} {user.name}")
        self._user = user
        self._settings = settings
        self._login = login
        self._busy = self._name(user.busy_folder)
        self._line_end = self._dice.choice(("\n", "\r\n"))

    def fill(self) -> None:
        user = self._user
        with Imap(self._login) as imap:
            self._make_folders(imap)
            for path in (INBOX, *user.folders):
                self._fill_folder(imap, path)
            if user.has_acl:
                imap.command(f"SETACL {self._busy} {FORMER_COLLEAGUE} lrs")
                imap.command(f"SETACL INBOX {FORMER_COLLEAGUE} lr")
            if user.has_metadata:
                imap.command(f'SETMETADATA {self._busy} (/private/comment "before" /shared/comment "for \\"all\\"")')
                imap.command('SETMETADATA INBOX (/private/vendor/example/colour "-red")')
                imap.command('SETMETADATA "" (/private/comment "before" /private/vendor/example/theme "dark")')
            if user.guest:
                imap.command(f"CREATE {self._name(SHARED_FOLDER)}")
                self._append(imap, SHARED_FOLDER)
                imap.command(f"SETACL {self._name(SHARED_FOLDER)} {user.guest} lrswi")
        if user.has_scripts:
            with Sieve(self._login) as sieve:
                sieve.put(MAIN_SCRIPT, self._script(MAIN_SCRIPT), is_active=user.has_active_script)
                sieve.put(SPARE_SCRIPT, self._script(SPARE_SCRIPT))

    def subscribe(self, path: FolderPath) -> None:
        with Imap(self._login) as imap:
            imap.command(f"SUBSCRIBE {self._name(path)}")

    def make_changes(self) -> None:
        with Imap(self._login) as imap:
            for change in self._user.changes:
                self._change(imap, change)

    def _name(self, path: FolderPath) -> str:
        return folder_argument(self._settings.name(path))

    def _script(self, name: str) -> bytes:
        return SCRIPTS[name].replace("\n", self._line_end).encode()

    def _make_folders(self, imap: Imap) -> None:
        user = self._user
        deleted = {*user.deleted_parents, *user.subscriptions} - {INBOX, *user.folders}
        for path in sorted({*user.folders, *deleted}):
            imap.command(f"CREATE {self._name(path)}")
        for path in user.subscriptions:
            imap.command(f"SUBSCRIBE {self._name(path)}")
        for path in sorted(deleted):
            imap.command(f"DELETE {self._name(path)}")

    def _fill_folder(self, imap: Imap, path: FolderPath) -> None:
        """The INBOX and the busy folder keep the UIDs 1 and 2 for the changes. They lack a later one, or the last."""
        is_main = path in (INBOX, self._user.busy_folder)
        is_large = is_main and Leftover.HALF_COPY in self._user.leftovers
        count = self._dice.randint(4, 6) if is_main else self._dice.randint(0, 3)
        for _ in range(count):
            self._append(imap, path, LARGE_MESSAGE_LINES if is_large else self._dice.randint(0, 30))
        if is_main:
            self._expunge(imap, path, self._dice.randint(3, count))

    def _append(self, imap: Imap, path: FolderPath, lines: int = 1) -> None:
        dice = self._dice
        flags = " ".join(dice.sample(FLAGS, dice.randint(0, 3)))
        zone = timezone(timedelta(minutes=dice.choice((-480, 0, 60, 330))))
        arrival = datetime(2001, 1, 1, tzinfo=zone) + timedelta(seconds=dice.randrange(20 * 365 * 86400))
        text = message(f"mail {dice.getrandbits(48):x}", lines)
        imap.command(f'APPEND {self._name(path)} ({flags}) "{arrival:%d-%b-%Y %H:%M:%S %z}"', text)

    def _expunge(self, imap: Imap, path: FolderPath, uid: int) -> None:
        self._in_folder(imap, path, f"UID STORE {uid} +FLAGS (\\Deleted)", f"UID EXPUNGE {uid}")

    def _in_folder(self, imap: Imap, path: FolderPath, *commands: str) -> None:
        for command in (f"SELECT {self._name(path)}", *commands, "UNSELECT"):
            imap.command(command)

    def _by_sieve(self, command: str, literal: bytes | None = None) -> None:
        with Sieve(self._login) as sieve:
            sieve.command(command, literal)

    def _change(self, imap: Imap, change: Change) -> None:
        """An edit keeps the length of its text, so that no size reveals it."""
        busy = self._user.busy_folder
        either = self._dice.choice((INBOX, busy))
        match change:
            case Change.APPEND:
                self._append(imap, either)
            case Change.EXPUNGE:
                self._expunge(imap, either, 1)
            case Change.FLAGS:
                self._in_folder(imap, either, "UID STORE 2 FLAGS (\\Flagged later)")
            case Change.UNSUBSCRIBE:
                imap.command(f"UNSUBSCRIBE {self._busy}")
            case Change.WITHDRAW_ACL:
                imap.command(f"DELETEACL {self._name(either)} {FORMER_COLLEAGUE}")
            case Change.CHANGE_METADATA:
                imap.command(f'SETMETADATA {self._busy} (/private/comment "afresh")')
                imap.command('SETMETADATA "" (/private/comment "afresh")')
            case Change.REMOVE_METADATA:
                imap.command(f"SETMETADATA {self._busy} (/shared/comment NIL)")
                imap.command('SETMETADATA "" (/private/vendor/example/theme NIL)')
            case Change.CREATE_FOLDER:
                imap.command(f"CREATE {self._name(('Created',))}")
                self._append(imap, ("Created",))
            case Change.RENAME_FOLDER:
                imap.command(f"RENAME {self._busy} {self._name((*busy[:-1], 'Renamed'))}")
            case Change.DELETE_FOLDER:
                imap.command(f"DELETE {self._name(self._user.folders[1])}")
            case Change.EDIT_SCRIPT:
                self._by_sieve(f'PUTSCRIPT "{MAIN_SCRIPT}"', self._script(MAIN_SCRIPT).replace(b"before", b"afresh"))
            case Change.DELETE_SCRIPT:
                self._by_sieve(f'DELETESCRIPT "{SPARE_SCRIPT}"')
            case Change.DEACTIVATE_SCRIPT:
                self._by_sieve('SETACTIVE ""')
