"""Says how two mailboxes differ for the user's clients. It uses neither Homing nor doveadm.

    before = read_mailbox(Login(old_address, user, password, sieve_port=None))
    after = read_mailbox(Login(new_address, user, password))
    assert not differences(before, after)

Prefixes and separators may differ. POP3 and ManageSieve count only if both sides were read by them.
"""

from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from clients import Login
from snapshot import Folder, FolderPath, Mailbox, read_mailbox

__all__ = ["KINDS", "Difference", "Login", "Mailbox", "differences", "lost_mail", "read_mailbox"]

KINDS = ("folders", "messages", "uids", "sizes", "dates", "flags", "uidls", "subscriptions", "sieve", "acl", "metadata")


@dataclass(frozen=True)
class Difference:
    # One of KINDS.
    kind: str
    text: str

    def __str__(self) -> str:
        return f"{self.kind}: {self.text}"


def differences(old: Mailbox, new: Mailbox, automatic: Collection[FolderPath] = ()) -> list[Difference]:
    """All that only one side has, or that has changed.

    The new server creates and subscribes the `automatic` folders by itself. It may have them in addition, if empty.
    It may also make a folder of a parent, or of a name that cannot be selected at the old server.
    """
    parents = {path[:length] for path in old.listed for length in range(1, len(path) + 1)}
    excused = {path for path in (*automatic, *parents) if path in new.folders and not new.folders[path].messages}
    found = [
        *_compare_sets("folders", set(old.folders), set(new.folders), excused),
        *_compare_sets("subscriptions", old.subscriptions, new.subscriptions, set(automatic)),
        *_compare_maps("metadata", "the server's entry", old.metadata, new.metadata),
    ]
    for path in sorted(old.folders.keys() & new.folders.keys()):
        found += _compare_folders(_shown(path), old.folders[path], new.folders[path])
    if old.uidls is not None and new.uidls is not None:
        found += _compare_maps("uidls", "the message with the UIDL", old.uidls, new.uidls)
    if old.scripts is not None and new.scripts is not None:
        found += _compare_maps("sieve", "the script", old.scripts.texts, new.scripts.texts)
        found += _compare("sieve", "the active script", old.scripts.active, new.scripts.active)
    return found


def lost_mail(before: Mailbox, after: Mailbox) -> list[Difference]:
    """The messages whose text is no longer in their folder. Further mail, UIDs and flags do not matter."""
    found = []
    for path, folder in before.folders.items():
        kept = _texts(after.folders[path]) if path in after.folders else Counter()
        if gone := _texts(folder) - kept:
            found.append(Difference("messages", f"{_shown(path)} has lost {gone.total()}"))
    return found


def _shown(path: FolderPath) -> str:
    return repr("/".join(path))


def _texts(folder: Folder) -> Counter[str]:
    return Counter(message.digest for message in folder.messages.values())


def _compare(kind: str, what: str, old: object, new: object) -> Iterator[Difference]:
    if old != new:
        was, now = ("absent" if value is None else value for value in (old, new))
        yield Difference(kind, f"{what} was {was}, and is {now}")


def _compare_maps(kind: str, what: str, old: Mapping[Any, object], new: Mapping[Any, object]) -> Iterator[Difference]:
    for key in sorted({*old, *new}):
        yield from _compare(kind, f"{what} {key!r}", old.get(key), new.get(key))


def _compare_sets(
    kind: str, old: set[FolderPath], new: set[FolderPath], excused: set[FolderPath]
) -> Iterator[Difference]:
    for path in sorted(old - new):
        yield Difference(kind, f"only the old side has {_shown(path)}")
    for path in sorted(new - old - excused):
        yield Difference(kind, f"only the new side has {_shown(path)}")


def _compare_folders(name: str, old: Folder, new: Folder) -> Iterator[Difference]:
    yield from _compare("uids", f"in {name} the UIDVALIDITY", old.uid_validity, new.uid_validity)
    # A lower UIDNEXT would give new mail a UID that clients have seen before.
    if old.uid_next and new.uid_next and new.uid_next < old.uid_next:
        yield from _compare("uids", f"in {name} the UIDNEXT", old.uid_next, new.uid_next)
    yield from _compare_maps("acl", f"in {name} the entry for", old.acl, new.acl)
    yield from _compare_maps("metadata", f"in {name} the entry", old.metadata, new.metadata)
    old_texts, new_texts = _texts(old), _texts(new)
    for uid in sorted({*old.messages, *new.messages}):
        was, now = old.messages.get(uid), new.messages.get(uid)
        digests = [message.digest if message else None for message in (was, now)]
        is_only_renumbered = all(old_texts[digest] == new_texts[digest] for digest in digests if digest)
        yield from _compare("uids" if is_only_renumbered else "messages", f"in {name} the text of UID {uid}", *digests)
        if was and now:
            yield from _compare("sizes", f"in {name} the size of UID {uid}", was.size, now.size)
            yield from _compare("dates", f"in {name} the arrival of UID {uid}", was.arrival, now.arrival)
            yield from _compare("flags", f"in {name} the list of flags of UID {uid}", was.flags, now.flags)
