"""What an untidy site has, and how each user's migration must end. A plan is complete before any server starts."""

from dataclasses import dataclass, fields
from enum import StrEnum

from dovecot_settings import Settings
from snapshot import FolderPath

DOMAIN = "example.org"


class Leftover(StrEnum):
    """What the new backend has of a user before the migration."""

    EMPTY_INBOX = "an empty INBOX"
    EXPUNGED_WELCOME = "an expunged welcome mail"
    SAME_SCRIPT = "a stock script with the name of the user's"
    OTHER_SCRIPT = "a stock script with another name"
    AUTOMATIC_FOLDERS = "automatic folders that were opened"
    HALF_COPY = "a half copy after a full disk"
    FOREIGN_INBOX = "foreign mail in the INBOX"
    FOREIGN_FOLDER = "a folder with foreign mail"


FOREIGN_MAIL = (Leftover.FOREIGN_INBOX, Leftover.FOREIGN_FOLDER)


class Change(StrEnum):
    """What a user does during the first pass. Any choice of them is possible in this sequence."""

    APPEND = "append"
    EXPUNGE = "expunge"
    FLAGS = "change flags"
    UNSUBSCRIBE = "unsubscribe"
    WITHDRAW_ACL = "withdraw an ACL"
    CHANGE_METADATA = "change METADATA"
    REMOVE_METADATA = "remove METADATA"
    CREATE_FOLDER = "create a folder"
    RENAME_FOLDER = "rename a folder"
    DELETE_FOLDER = "delete a folder"
    EDIT_SCRIPT = "edit a script"
    DELETE_SCRIPT = "delete a script"
    DEACTIVATE_SCRIPT = "deactivate the script"


class Remedy(StrEnum):
    """What the operator does after a refusal."""

    REMOVE = "the removal of the mail"
    OVERWRITE = "--overwrite"
    TOGETHER = "one run for both"
    SPLIT = "--split-shared"


class Oddity(StrEnum):
    """What an account has collected in twenty years."""

    WRONG_SIZE = "a wrong S="
    LINE_END = "a line that ends with CR CR LF"
    EIGHT_BIT_HEADER = "a header in Latin-1"
    LINKED_FOLDER = "two links to a folder"
    RAW_NAME = "a directory in UTF-8"
    SIEVE_LINK = "the link .dovecot.sieve among the folders"
    OLD_FILTER = "a script with imapflags"
    NOLOGIN = "nologin"


class Advice(StrEnum):
    """The words by which a failed run names its remedy."""

    IGNORE_SIZES = "maildir_broken_filename_sizes = yes"
    STAT_DIRECTORIES = "maildir_stat_dirs = yes"
    ACCEPT_SIZES = "--accept sizes"
    ACCEPT_UIDLS = "--accept uidls"
    RENAME = "rename that to"
    CORRECT_SCRIPT = "unknown Sieve capability"
    ADD_PASSDB = "#locked-accounts"


@dataclass(frozen=True)
class MaildirPlan:
    """A user whose Maildir is written as files. No server opens it before the migration."""

    name: str
    oddities: tuple[Oddity, ...] = ()
    # Each must be printed, and the user must migrate once all are followed.
    advice: tuple[Advice, ...] = ()
    unread_messages: int = 2

    def __str__(self) -> str:
        remedies = "".join(f"\n    only after the advice: {advice}" for advice in self.advice)
        return f"  {self.name} must be migrated\n    files with: {', '.join(self.oddities)}{remedies}"


@dataclass(frozen=True)
class UserPlan:
    name: str
    # Those beside the INBOX: at least two. The first is the busy one, and a change may delete the second.
    folders: tuple[FolderPath, ...]
    # Parents that the user has created, and deleted again. Other parents outside `folders` have never existed.
    deleted_parents: tuple[FolderPath, ...] = ()
    # They may name a folder that does not exist.
    subscriptions: tuple[FolderPath, ...] = ()
    # For a name that is no account.
    has_acl: bool = False
    has_metadata: bool = False
    has_scripts: bool = False
    has_active_script: bool = False
    leftovers: tuple[Leftover, ...] = ()
    changes: tuple[Change, ...] = ()
    # The account that may use a folder of this user, and the account whose folder this user may use.
    guest: str | None = None
    host: str | None = None
    # None: the user must migrate without a refusal.
    remedy: Remedy | None = None

    @property
    def busy_folder(self) -> FolderPath:
        """It has mail, a subscription and no children, and is the place of ACLs, METADATA and most changes."""
        return self.folders[0]

    def __str__(self) -> str:
        outcome = f"refused, and migrated after {self.remedy}" if self.remedy else "migrated"
        details = (f"    {line}" for line in _unusual(self) if not line.startswith(("name:", "remedy:")))
        return "\n".join([f"  {self.name} must be {outcome}", *details])


@dataclass(frozen=True)
class SitePlan:
    seed: int
    old: Settings
    new: Settings
    # Whether Homing has a master login at both backends.
    has_login: bool
    # Whether the last run takes its users by --domain, and not by --from.
    is_by_domain: bool
    users: tuple[UserPlan, ...]
    maildirs: tuple[MaildirPlan, ...] = ()

    @property
    def is_by_imapc(self) -> bool:
        return self.old.doveadm_port is None

    @property
    def accepted(self) -> tuple[str, ...]:
        """The kinds of differences that the operator accepts: imapc carries no ACLs."""
        return ("acl",) if self.is_by_imapc and self.old.has_acl else ()

    @property
    def title(self) -> str:
        way = "imapc" if self.is_by_imapc else f"dsync {'with' if self.has_login else 'without'} a login"
        old, new = (f"{side.version} {side.storage}" for side in (self.old, self.new))
        return f"seed {self.seed}, {old} to {new} by {way}"

    def __str__(self) -> str:
        old, new = ("; ".join(_unusual(side)) for side in (self.old, self.new))
        return "\n".join([self.title, f"  old: {old}", f"  new: {new}", *map(str, self.users + self.maildirs)])


def _unusual(record: Settings | UserPlan) -> list[str]:
    """The fields that differ from their defaults."""
    lines = []
    for field in fields(record):
        value = getattr(record, field.name)
        if value != field.default:
            items = value if isinstance(value, tuple) else (value,)
            texts = (ascii("/".join(item)) if isinstance(item, tuple) else str(item) for item in items)
            lines.append(f"{field.name}: {', '.join(texts)}")
    return lines
