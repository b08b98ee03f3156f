"""Reads all that a user's clients can see of a mailbox, with the user's own password. It changes no flag."""

import hashlib
import poplib
import re
import unicodedata
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from clients import MAX_LINES, TIMEOUT, Imap, Login, Rejected, Response, Sieve, folder_argument, folder_name, quoted

# The levels of a folder's name, without the prefix of the INBOX's namespace: INBOX.Work.2024 is ("Work", "2024").
FolderPath = tuple[str, ...]
INBOX: FolderPath = ("INBOX",)

# METADATA that the server's program or its settings provide: anywhere, and among the entries of the server.
BUILT_IN_ENTRY = re.compile(r"/(private|shared)/(vendor/(cmu|vendor\.dovecot)/|specialuse$)")
BUILT_IN_SERVER_ENTRIES = {"/shared/admin", "/shared/comment", "/shared/motd"}
# An owner has these rights without any ACL.
OWNER_RIGHTS = set("lrswikxtea")
# RFC 4314 keeps these two letters as other names for k, x, t and e.
OBSOLETE_RIGHTS = set("cd")
# Newer Dovecots set the keywords whenever a client reads a message.
SERVER_FLAGS = {"\\recent", "$hasattachment", "$hasnoattachment"}


@dataclass(frozen=True)
class Message:
    digest: str
    size: int
    arrival: datetime
    # Sorted, in lower case, without SERVER_FLAGS.
    flags: tuple[str, ...]


@dataclass(frozen=True)
class Folder:
    uid_validity: int
    # None: the server does not tell.
    uid_next: int | None
    messages: dict[int, Message]
    acl: dict[str, str]
    metadata: dict[str, bytes]


@dataclass(frozen=True)
class Scripts:
    texts: dict[str, bytes]
    active: str | None


@dataclass(frozen=True)
class Mailbox:
    """The selectable folders of all personal namespaces, and the rest of an account. None: not read."""

    folders: dict[FolderPath, Folder]
    subscriptions: set[FolderPath]
    metadata: dict[str, bytes]
    # For each UIDL the digests of the messages that have it: one, at a sound server.
    uidls: dict[str, list[str]] | None
    scripts: Scripts | None
    # All that LIST shows, also with \Noselect.
    listed: set[FolderPath]


def read_mailbox(login: Login) -> Mailbox:
    """Logs in once by each protocol that has a port."""
    with Imap(login) as imap:
        reader = ImapReader(imap, login.user)
        folders = reader.folders()
        listed = reader.listed()
        subscriptions = reader.subscriptions()
        metadata = {name: value for name, value in reader.metadata("").items() if name not in BUILT_IN_SERVER_ENTRIES}
    return Mailbox(folders, subscriptions, metadata, read_uidls(login), read_scripts(login), listed)


def digest(text: bytes) -> str:
    return hashlib.sha256(text).hexdigest()[:16]


def pairs(items: Response) -> Iterator[tuple[Any, Any]]:
    return zip(items[::2], items[1::2], strict=True)


class ImapReader:
    """Reads by one session, with the extensions and the namespaces that the server announces."""

    def __init__(self, imap: Imap, user: str) -> None:
        self._imap = imap
        self._user = user
        self._capabilities = imap.ask("CAPABILITY", "CAPABILITY")[0]
        personal, others, public = (kind or [] for kind in imap.ask("NAMESPACE", "NAMESPACE")[0])
        self._personal = [folder_name(namespace[0]) for namespace in personal]
        self._foreign = [folder_name(namespace[0]) for namespace in others + public]
        usual = (prefix for prefix in ("", "INBOX.", "INBOX/") if prefix in self._personal)
        self._inbox_prefix = next(usual, self._personal[0])

    def folders(self) -> dict[FolderPath, Folder]:
        listed = self._list("LIST", {b"\\noselect", b"\\nonexistent"})
        parents = {path[:length] for path in listed.values() for length in range(1, len(path))}
        folders = {}
        for name in filter(self._is_personal, listed):
            try:
                folders[listed[name]] = self._folder(name)
            except Rejected as error:
                # In a Maildir, Dovecot lists a deleted parent without \Noselect.
                if listed[name] not in parents or "doesn't exist" not in str(error):
                    raise
        return folders

    def listed(self) -> set[FolderPath]:
        return set(self._list("LIST", set()).values())

    def subscriptions(self) -> set[FolderPath]:
        """Also those of shared folders, and of folders that do not exist."""
        return set(self._list("LSUB", set()).values())

    def metadata(self, name: str) -> dict[str, bytes]:
        """The entries of a folder, or of the server for an empty name."""
        if b"METADATA" not in self._capabilities:
            return {}
        roots = "/private /shared"
        if not name:
            # Dovecot lists the server's entries only from the second level on.
            roots += " /private/comment /private/vendor /shared/vendor"
        command = f"GETMETADATA (DEPTH infinity) {folder_argument(name)} ({roots})"
        responses = self._imap.ask(command, "METADATA")
        entries = {entry.decode().lower(): value for _, items in responses for entry, value in pairs(items)}
        return {entry: value for entry, value in entries.items() if value and not BUILT_IN_ENTRY.match(entry)}

    def _list(self, command: str, unwanted: set[bytes]) -> dict[str, FolderPath]:
        separators = {}
        # A namespace with `list = no` shows its folders only for a pattern with its prefix.
        for prefix in sorted({"", *self._personal}):
            responses = self._imap.ask(f'{command} "" {folder_argument(prefix + "*")}', command)
            for attributes, separator, name, *_ in responses:
                if unwanted.isdisjoint(attribute.lower() for attribute in attributes):
                    separators[folder_name(name)] = separator
        paths = {}
        for name, separator in separators.items():
            # A server may compose accents, but two folders that differ only in that must remain two.
            composed = unicodedata.normalize("NFC", name)
            short = (name if composed in separators else composed).removeprefix(self._inbox_prefix)
            paths[name] = tuple(short.split(separator.decode())) if separator else (short,)
        return paths

    def _is_personal(self, name: str) -> bool:
        fitting = [prefix for prefix in self._personal + self._foreign if name.startswith(prefix)]
        # A name without any announced prefix is in a hidden namespace.
        return name == "INBOX" or not fitting or max(fitting, key=len) in self._personal

    def _folder(self, name: str) -> Folder:
        responses = self._imap.command(f"EXAMINE {folder_argument(name)}")
        texts = b" ".join(response[1] for response in responses if response[0] == b"OK")
        codes = {word: int(number) for word, number in re.findall(rb"\[(\w+) (\d+)\]", texts)}
        messages = {} if [b"0", b"EXISTS"] in responses else self._messages()
        return Folder(codes[b"UIDVALIDITY"], codes.get(b"UIDNEXT"), messages, self._acl(name), self.metadata(name))

    def _messages(self) -> dict[int, Message]:
        messages = {}
        for response in self._imap.command("UID FETCH 1:* (FLAGS INTERNALDATE RFC822.SIZE BODY.PEEK[])"):
            items = dict(pairs(response[2])) if response[1] == b"FETCH" else {}
            if b"BODY[]" in items:
                messages[int(items[b"UID"])] = Message(
                    digest=digest(items[b"BODY[]"]),
                    size=int(items[b"RFC822.SIZE"]),
                    arrival=datetime.strptime(items[b"INTERNALDATE"].decode().strip(), "%d-%b-%Y %H:%M:%S %z"),
                    flags=tuple(sorted({flag.decode().lower() for flag in items[b"FLAGS"]} - SERVER_FLAGS)),
                )
        return messages

    def _acl(self, name: str) -> dict[str, str]:
        """The entries, but for the usual one of the owner."""
        if b"ACL" not in self._capabilities:
            return {}
        acl = {}
        for identifier, letters in pairs(self._imap.ask(f"GETACL {folder_argument(name)}", "ACL")[0][1:]):
            rights = set(letters.decode()) - OBSOLETE_RIGHTS
            if identifier.decode() not in (self._user, "owner") or not rights >= OWNER_RIGHTS:
                acl[identifier.decode()] = "".join(sorted(rights))
        return acl


def read_uidls(login: Login) -> dict[str, list[str]] | None:
    if login.pop3_port is None:
        return None
    uidls: dict[str, list[str]] = {}
    with closing(poplib.POP3(login.address, login.pop3_port, TIMEOUT)) as pop3:
        pop3.user(login.user)
        pop3.pass_(login.password)
        for line in pop3.uidl()[1]:
            number, uidl = line.decode().split(maxsplit=1)
            # RETR would set \Seen. Some servers add an empty line.
            lines = pop3.top(int(number), MAX_LINES)[1]
            uidls.setdefault(uidl, []).append(digest(b"\n".join(lines).rstrip(b"\n")))
        pop3.quit()
    return uidls


def read_scripts(login: Login) -> Scripts | None:
    if login.sieve_port is None:
        return None
    with Sieve(login) as sieve:
        listed = {name.decode(): bool(mark) for name, *mark in sieve.command("LISTSCRIPTS")}
        texts = {name: sieve.command(f"GETSCRIPT {quoted(name)}")[0][0] for name in listed}
    return Scripts(texts, next((name for name, is_active in listed.items() if is_active), None))
