"""Starts the servers of a planned site: the old Dovecot, the new one behind its relay, and Homing."""

import os
import shutil
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from pathlib import Path

from dovecot import MASTER_PASSWORD, MASTER_USER, Dovecot
from dovecot_settings import DOVEADM_PASSWORD, DOVEADM_PORT, section
from isolation import NOBODY, SITE, make_directory
from leftovers import small_disk
from page_blocks import block
from parts.secret_files import secret_file
from plan import Leftover, SitePlan
from proxy import PORTS, Proxy
from relay import Actions, relay

PROXY, OLD, NEW = "127.0.1.1", "127.0.2.11", "127.0.2.21"
PORT_BEHIND_RELAY = 24250
# A time in 2017.
OLD_UID_VALIDITY = 1_500_000_000


@dataclass(frozen=True)
class Servers:
    old: Dovecot
    new: Dovecot
    proxy: Proxy
    during_first_pass: Actions


@contextmanager
def start(plan: SitePlan) -> Iterator[Servers]:
    """The end of the `with` block stops them, and removes their files."""
    directory = make_directory(SITE / f"seed-{plan.seed}")
    names = [user.name for user in plan.users + plan.maildirs]
    with ExitStack() as stack:
        stack.callback(shutil.rmtree, directory, ignore_errors=True)
        old = stack.enter_context(Dovecot(directory / "old", OLD, plan.old, names))
        behind_relay = replace(plan.new, doveadm_port=PORT_BEHIND_RELAY, more=_recipes(plan))
        new = stack.enter_context(Dovecot(directory / "new", NEW, behind_relay, names))
        actions = stack.enter_context(relay(NEW, DOVEADM_PORT, PORT_BEHIND_RELAY))
        for name in names:
            _backdate(old, name)
        for user in plan.users:
            if Leftover.HALF_COPY in user.leftovers:
                stack.enter_context(small_disk(new.home(user.name)))
        protocols = [protocol for protocol in PORTS if protocol != "managesieve" or plan.old.has_homes]
        proxy = stack.enter_context(Proxy(directory / "proxy", PROXY, _proxy_settings(plan, directory), protocols))
        yield Servers(old, new, proxy, actions)


def _recipes(plan: SitePlan) -> str:
    """What the manual adds to the new backend of such a site."""
    old = plan.old
    lines = []
    if plan.new.version == "2.4":
        preparation = block("docs/migrate/dovecot-2.4.md", "dovecot-2.4", "fs posix")
        lines.append(preparation[preparation.index("dict_server") : preparation.index("service doveadm")])
    if plan.is_by_imapc:
        pulling = block("docs/migrate/imap-server.md", "dovecot-2.4", "pop3_migration")
        lines.append(pulling[pulling.index("dsync_features") :])
    elif (old.prefix, old.separator) != (plan.new.prefix, plan.new.separator):
        names = block("docs/migrate/verification.md", "dovecot-2.4", "protocol doveadm")
        separator = f"separator = {old.separator}"
        lines.append(names.replace("INBOX.", old.prefix).replace("separator = .", separator))
        for space in old.namespaces:
            further = section(f"namespace {space.name.lower()}", f"prefix = {space.name}{old.separator}", separator)
            lines.append(section("protocol doveadm", further))
    return "\n".join(lines)


def _backdate(old: Dovecot, user: str) -> None:
    """Dovecot counts UIDVALIDITY up from a mailbox's creation time, so two new mailboxes could agree by chance."""
    home = make_directory(old.home(user))
    stores = (old.settings.storage, *(space.name for space in old.settings.namespaces))
    for number, store in enumerate(stores):
        counter = f"{OLD_UID_VALIDITY + 1000 * number:08x}"
        for name in ("dovecot-uidvalidity", f"dovecot-uidvalidity.{counter}"):
            path = make_directory(home / store) / name
            path.write_text(counter)
            os.chown(path, NOBODY, NOBODY)


def _proxy_settings(plan: SitePlan, directory: Path) -> str:
    lines = [
        f'backends = "{OLD}@old {NEW}@new"',
        f'doveadm_password_file = "{secret_file(directory / "doveadm-password", DOVEADM_PASSWORD)}"',
    ]
    if plan.has_login:
        lines.append(f'migration_master_user = "{MASTER_USER}"')
        lines.append(f'migration_password_file = "{secret_file(directory / "master-password", MASTER_PASSWORD)}"')
    if plan.is_by_imapc:
        lines.append('[[tag]]\nname = "new"')
    lines.append(f"doveadm_backend_port = {DOVEADM_PORT}")
    return "\n".join(lines)
