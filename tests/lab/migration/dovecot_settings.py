"""What a test can choose of a Dovecot's configuration, and its text for the versions 2.3 and 2.4."""

from dataclasses import dataclass
from pathlib import Path

DOVEADM_PORT = 24245
DOVEADM_PASSWORD = "made-up-for-doveadm"


@dataclass(frozen=True)
class Namespace:
    """A further personal namespace. Its prefix is the name and the server's separator."""

    name: str
    storage: str = "mdbox"
    is_hidden: bool = False
    # The value of Dovecot's setting `list`.
    listing: str = "yes"


@dataclass(frozen=True)
class Settings:
    # "2.3" or "2.4".
    version: str
    # "maildir", "mdbox" or "sdbox".
    storage: str = "maildir"
    prefix: str = ""
    separator: str = "/"
    namespaces: tuple[Namespace, ...] = ()
    # Folders with `auto = subscribe`.
    automatic: tuple[str, ...] = ()
    # Whether the userdb names home directories. Without them the mail has a place, but Sieve has none.
    has_homes: bool = True
    # A place for Sieve scripts that needs no home. Without either, dsync of 2.4 cannot read a mailbox, even by imapc.
    has_script_directory: bool = False
    has_acl: bool = False
    has_metadata: bool = False
    # The namespace Shared, with the folders of other users. It needs ACLs and homes.
    has_sharing: bool = False
    # None: no listener and no password, as before the steps of the manual.
    doveadm_port: int | None = DOVEADM_PORT
    # A passdb before that of the users.
    first_passdb: str = ""
    # Lines for the end of the file.
    more: str = ""

    def name(self, path: tuple[str, ...]) -> str:
        """What IMAP clients call the folder with these levels."""
        is_outside = path == ("INBOX",) or path[0] in ("Shared", *(space.name for space in self.namespaces))
        return ("" if is_outside else self.prefix) + self.separator.join(path)

    def text(self, directory: Path, address: str) -> str:
        """The file dovecot.conf. The directory has the files `users` and `masters`, and each user's mail in `mail`."""
        special = _for_23 if self.version == "2.3" else _for_24
        lines = [*special(self, directory), *_services(self, directory, address), *_namespaces(self, directory)]
        return "\n".join([*lines, self.more, ""])


def section(head: str, *lines: str) -> str:
    return "\n".join([f"{head} {{", *lines, "}"])


def _services(settings: Settings, directory: Path, address: str) -> list[str]:
    lines = [
        f"base_dir = {directory}/run",
        f"state_dir = {directory}/state",
        f"log_path = {directory}/log",
        f"listen = {address}",
        "protocols = imap pop3 lmtp" + (" sieve" if settings.has_homes else ""),
        "ssl = no",
        "login_trusted_networks = 127.0.0.0/8",
        "auth_failure_delay = 0",
        "mail_fsync = never",
        "postmaster_address = postmaster@example.org",
        section("service lmtp", section("inet_listener lmtp", "port = 24")),
        section("service auth", section("unix_listener auth-userdb", "mode = 0666")),
        section("service stats", section("unix_listener stats-writer", "mode = 0666")),
    ]
    if settings.has_homes:
        lines.append(section("service managesieve-login", section("inet_listener sieve", "port = 4190")))
    if settings.has_metadata:
        lines.append(section("protocol imap", "imap_metadata = yes"))
    if settings.doveadm_port is not None:
        lines.append(f"doveadm_password = {DOVEADM_PASSWORD}")
        lines.append(section("service doveadm", section("inet_listener doveadm", f"port = {settings.doveadm_port}")))
    return lines


def _namespaces(settings: Settings, directory: Path) -> list[str]:
    is_23 = settings.version == "2.3"

    def namespace(name: str, levels: list[str], storage: str, path: str, *rest: str) -> str:
        prefix = "".join(level + settings.separator for level in levels)
        place = f"location = {storage}:{path}" if is_23 else f"mail_driver = {storage}\nmail_path = {path}"
        return section(f"namespace {name}", f"prefix = {prefix}", separator, place, *rest)

    separator = f"separator = {settings.separator}"
    automatic = [section(f"mailbox {name}", "auto = subscribe") for name in settings.automatic]
    lines = [section("namespace inbox", "inbox = yes", f"prefix = {settings.prefix}", separator, *automatic)]
    for space in settings.namespaces:
        path = f"{directory}/mail/{'%u' if is_23 else '%{user}'}/{space.name}"
        visibility = f"hidden = {'yes' if space.is_hidden else 'no'}", f"list = {space.listing}"
        lines.append(namespace(space.name.lower(), [space.name], space.storage, path, *visibility))
    if settings.has_sharing:
        owner, home = ("%%u", "%%h") if is_23 else ("$user", "%{owner_home}")
        rest = "type = shared", "list = children", "subscriptions = no"
        lines.append(namespace("shared", ["Shared", owner], settings.storage, f"{home}/{settings.storage}", *rest))
    return lines


def _for_23(settings: Settings, directory: Path) -> list[str]:
    home = f"{directory}/mail/%u"
    lines = [
        "disable_plaintext_auth = no",
        f"mail_location = {settings.storage}:{home}/{settings.storage}",
        section("passdb", "driver = passwd-file", f"args = {directory}/masters", "master = yes", "pass = yes"),
        settings.first_passdb,
        section("passdb", "driver = passwd-file", f"args = {directory}/users"),
        section("userdb", "driver = passwd-file", f"args = {directory}/users"),
    ]
    if settings.has_acl:
        lines.append("mail_plugins = acl")
        lines.append(section("protocol imap", "mail_plugins = $mail_plugins imap_acl"))
        lines.append(section("plugin", "acl = vfile", "acl_user = %u"))
    if settings.has_sharing:
        lines.append(section("plugin", f"acl_shared_dict = file:{directory}/mail/shares"))
    if settings.has_metadata:
        lines.append(f"mail_attribute_dict = file:{home}/attributes")
    if settings.has_homes:
        lines.append(section("plugin", "sieve = file:~/sieve;active=~/.dovecot.sieve"))
        lines.append(section("protocol lmtp", "mail_plugins = $mail_plugins sieve"))
    return lines


def _for_24(settings: Settings, directory: Path) -> list[str]:
    def accounts(head: str, file: str, *rest: str) -> str:
        return section(head, "driver = passwd-file", f"passwd_file_path = {directory}/{file}", *rest)

    home = f"{directory}/mail/%{{user}}"
    lines = [
        "dovecot_config_version = 2.4.0",
        "dovecot_storage_version = 2.4.0",
        "auth_allow_cleartext = yes",
        f"mail_driver = {settings.storage}",
        f"mail_path = {home}/{settings.storage}",
        accounts("passdb masters", "masters", "master = yes", "result_success = continue"),
        settings.first_passdb,
        accounts("passdb users", "users"),
        accounts("userdb users", "users"),
    ]
    if settings.has_acl:
        lines += [section("mail_plugins", "acl = yes"), "acl_driver = vfile", "acl_user = %{user}"]
        lines.append(section("protocol imap", section("mail_plugins", "imap_acl = yes")))
    if settings.has_sharing:
        lines.append(section("acl_sharing_map", section("dict file", f"path = {directory}/mail/shares")))
    if settings.has_metadata:
        lines.append(section("mail_attribute", section("dict file", f"path = {home}/attributes")))
    if settings.has_homes:
        lines.append(section("sieve_script personal", "path = ~/sieve", "active_path = ~/.dovecot.sieve"))
        lines.append(section("protocol lmtp", section("mail_plugins", "sieve = yes")))
    elif settings.has_script_directory:
        lines.append(section("sieve_script personal", f"path = {home}/sieve", f"active_path = {home}/active.sieve"))
    return lines
