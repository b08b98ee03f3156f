"""Draws the plan of an untidy site. The same seed always gives the same plan."""

from dataclasses import replace
from random import Random

from dovecot_settings import DOVEADM_PORT, Namespace, Settings
from plan import DOMAIN, FOREIGN_MAIL, Advice, Change, Leftover, MaildirPlan, Oddity, Remedy, SitePlan, UserPlan
from snapshot import INBOX, FolderPath

# The old version, the new one, and whether imapc copies. The seed's last digit chooses.
UPGRADE = ("2.3", "2.4", False)
WAYS = {3: ("2.3", "2.4", True), 5: ("2.4", "2.3", False), 8: ("2.4", "2.4", True), 0: ("2.4", "2.3", False)}
# A repeated value is more likely.
STORAGES = ("maildir", "maildir", "mdbox", "sdbox")
PREFIXES_AND_SEPARATORS = (("", "/"), ("", "/"), ("", "."), ("INBOX.", "."), ("INBOX/", "/"))
FURTHER_NAMESPACES = (Namespace("Archive"), Namespace("Hidden", is_hidden=True), Namespace("Unlisted", listing="no"))
NAMES = (
    "Work",
    "2024",
    "Sent Items",
    "two  spaces",
    "Gel\u00f6scht",
    "Entwu\u0308rfe",
    "\u65e5\u672c\u8a9e",
    "Post \U0001f4ec",
    'The "best"',
    "Ann's (old)",
    "back\\slash",
    "R&D",
    "W*",
    "100%",
    "-urgent",
)
# Maildir keeps the dot for the levels of a name.
DOTTED_NAMES = ("example.com", "v1.2")
USERS = ("ann", "ben", "cleo", "dan")
MAILDIR_USER = "olga"
# What each oddity needs at a Dovecot. The others pass.
ADVICE = {
    Oddity.WRONG_SIZE: Advice.IGNORE_SIZES,
    Oddity.LINE_END: Advice.ACCEPT_SIZES,
    Oddity.RAW_NAME: Advice.RENAME,
    Oddity.SIEVE_LINK: Advice.STAT_DIRECTORIES,
    Oddity.OLD_FILTER: Advice.CORRECT_SCRIPT,
}


def draw_site(seed: int) -> SitePlan:
    dice = Random(seed)
    old_version, new_version, is_by_imapc = WAYS.get(seed % 10, UPGRADE)
    has_login = is_by_imapc or dice.random() < 0.5
    has_sharing = not is_by_imapc and dice.random() < 0.25
    # Only IMAP reveals a namespace with `list = no`, and only dsync can copy it.
    visible = [space for space in FURTHER_NAMESPACES if (has_login and not is_by_imapc) or space.listing != "no"]
    common = Settings(
        old_version,
        namespaces=tuple(space for space in visible if dice.random() < 0.25),
        has_homes=has_sharing or dice.random() < 0.8,
        has_acl=has_sharing or dice.random() < 0.5,
        has_metadata=dice.random() < 0.6,
        has_sharing=has_sharing,
    )
    old = replace(_draw_backend(dice, common), doveadm_port=None if is_by_imapc else DOVEADM_PORT)
    new = replace(_draw_backend(dice, common), version=new_version)
    if dice.random() < 0.4:
        new = replace(new, prefix=old.prefix, separator=old.separator)
    if dice.random() < 0.5:
        new = replace(new, automatic=("Drafts", "Trash"))
    if not common.has_homes:
        old = replace(old, has_script_directory=old_version == "2.4")
        new = replace(new, has_script_directory=is_by_imapc)
    users = [_draw_user(dice, f"{name}@{DOMAIN}", old, new) for name in USERS]
    if has_sharing:
        users[:2] = _share(dice, users[0], users[1])
    # Without doveadm nobody lists the users of the old backend.
    is_by_domain = not is_by_imapc and dice.random() < 0.5
    maildirs = (_draw_maildir(dice, old, has_login),) if old.storage == "maildir" else ()
    return SitePlan(seed, old, new, has_login, is_by_domain, tuple(users), maildirs)


def _draw_maildir(dice: Random, old: Settings, has_login: bool) -> MaildirPlan:
    possible = [oddity for oddity in Oddity if old.has_homes or oddity is not Oddity.OLD_FILTER]
    oddities = tuple(dice.sample(possible, dice.randint(1, 4)))
    needs = ADVICE | ({Oddity.NOLOGIN: Advice.ADD_PASSDB} if has_login else {})
    advice = tuple(needs[oddity] for oddity in oddities if oddity in needs)
    return MaildirPlan(f"{MAILDIR_USER}@{DOMAIN}", oddities, advice)


def _draw_backend(dice: Random, common: Settings) -> Settings:
    # The name of a shared folder contains its owner's, which has a dot.
    possible = [pair for pair in PREFIXES_AND_SEPARATORS if not common.has_sharing or "." not in pair]
    prefix, separator = dice.choice(possible)
    namespaces = tuple(replace(space, storage=dice.choice(STORAGES)) for space in common.namespaces)
    return replace(common, storage=dice.choice(STORAGES), prefix=prefix, separator=separator, namespaces=namespaces)


def _draw_user(dice: Random, name: str, old: Settings, new: Settings) -> UserPlan:
    folders, deleted_parents = _draw_folders(dice, old, new)
    subscriptions = [folders[0], *(path for path in (INBOX, *folders[1:]) if dice.random() < 0.6)]
    if dice.random() < 0.2:
        subscriptions.append(("Long gone",))
    has_scripts = old.has_homes and dice.random() < 0.75
    leftovers = _draw_leftovers(dice, new)
    has_foreign_mail = any(leftover in FOREIGN_MAIL for leftover in leftovers)
    user = UserPlan(
        name,
        tuple(folders),
        tuple(deleted_parents),
        tuple(subscriptions),
        has_acl=old.has_acl and dice.random() < 0.75,
        has_metadata=old.has_metadata and dice.random() < 0.75,
        has_scripts=has_scripts,
        has_active_script=has_scripts and dice.random() < 0.75,
        leftovers=leftovers,
        remedy=dice.choice((Remedy.REMOVE, Remedy.OVERWRITE)) if has_foreign_mail else None,
    )
    return replace(user, changes=_draw_changes(dice, user))


def _draw_folders(dice: Random, old: Settings, new: Settings) -> tuple[list[FolderPath], list[FolderPath]]:
    """The selectable folders, and the deleted parents."""
    names = dice.sample(NAMES, len(NAMES))
    folders: list[FolderPath] = [(names.pop(),), (names.pop(),)]
    folders += [(space.name, names.pop()) for space in old.namespaces if dice.random() < 0.8]
    if all(side.separator == "/" and side.storage != "maildir" for side in (old, new)):
        folders.append((dice.choice(DOTTED_NAMES),))
    deleted_parents: list[FolderPath] = []
    parents: list[FolderPath] = []
    if dice.random() < 0.7:
        parent = (names.pop(),)
        folders.append((*parent, *dice.sample(names, dice.randint(1, 2))))
        # The parent exists, was deleted, or has never existed.
        dice.choice([parents, deleted_parents, []]).append(parent)
    dice.shuffle(folders)
    if dice.random() < 0.5:
        folders.append(("Trash",))
    return folders + parents, deleted_parents


def _draw_leftovers(dice: Random, new: Settings) -> tuple[Leftover, ...]:
    leftovers = []
    if dice.random() < 0.6:
        of_mail = (Leftover.EMPTY_INBOX, Leftover.EXPUNGED_WELCOME, Leftover.HALF_COPY, *FOREIGN_MAIL)
        leftovers.append(dice.choice(of_mail))
    if new.has_homes and dice.random() < 0.35:
        leftovers.append(dice.choice((Leftover.SAME_SCRIPT, Leftover.OTHER_SCRIPT)))
    if new.automatic and dice.random() < 0.5:
        leftovers.append(Leftover.AUTOMATIC_FOLDERS)
    return tuple(leftovers)


def _draw_changes(dice: Random, user: UserPlan) -> tuple[Change, ...]:
    is_possible = {
        Change.WITHDRAW_ACL: user.has_acl,
        Change.CHANGE_METADATA: user.has_metadata,
        Change.REMOVE_METADATA: user.has_metadata,
        Change.EDIT_SCRIPT: user.has_scripts,
        Change.DELETE_SCRIPT: user.has_scripts,
        Change.DEACTIVATE_SCRIPT: user.has_active_script,
    }
    # A lone change matters too: another one may be what makes dsync look into the folder.
    share = dice.choice((0, 0.15, 0.3, 0.7))
    return tuple(change for change in Change if is_possible.get(change, True) and dice.random() < share)


def _share(dice: Random, host: UserPlan, guest: UserPlan) -> list[UserPlan]:
    """Both users with a shared folder, and with no other reason for a refusal or a failure."""
    remedy = dice.choice((Remedy.TOGETHER, Remedy.SPLIT))
    return [
        replace(host, guest=guest.name, remedy=remedy, leftovers=()),
        replace(guest, host=host.name, remedy=remedy, leftovers=()),
    ]
