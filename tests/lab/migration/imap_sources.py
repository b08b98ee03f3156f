#!/usr/bin/env python3
"""Migrates from real Cyrus and Courier to Dovecot 2.4 while Postfix delivers: imap_sources.py [cyrus|courier]...

The settings and the command are those of docs/migrate/imap-server.md. Each source first lacks a part of its recipe,
and the run must refuse it. Needs root, and what tests/setup.sh installs.

    HOMING                  the program; without it target/debug/homing
    HOMING_DEBIAN_MIRROR    where debootstrap gets Debian from
"""

import base64
import os
import shlex
import signal
import subprocess
import sys
from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))

import isolation
import other_servers
from clients import Imap, Login, Rejected, Sieve, folder_argument
from dovecot import PASSWORD, Dovecot
from dovecot_settings import DOVEADM_PASSWORD, Settings
from isolation import SITE, wait_until
from judge import Mailbox, differences, read_mailbox
from mail_programs import Downloads, Postfix, message, run, subjects
from old_maildir import OldMaildir
from other_servers import ROOT, SERVERS, User, in_root, must_be
from page_blocks import block
from parts.secret_files import secret_file
from parts.waiting import Failure, Void
from plan import Advice, MaildirPlan, Oddity
from proxy import Proxy, Run
from snapshot import INBOX, Scripts

PROXY, DEAD_PROXY, OLD, NEW = "127.0.1.1", "127.0.1.2", "127.0.0.11", "127.0.2.21"
USERS = ["ann@example.org", "ben@example.org"]
# Dovecot's configuration would expand parts of this password.
MASTER = User("migration", 'made-up %{user} $HOME <"=\\ for-the-migration')
ACCOUNTS = (*(User(name, PASSWORD) for name in USERS), MASTER)
# Courier's further users, who have used only POP3. Homing does not copy a large INBOX again for its UIDLs.
MAILDIRS = (
    MaildirPlan("olga@example.org", (Oddity.WRONG_SIZE, Oddity.LINKED_FOLDER, Oddity.RAW_NAME), unread_messages=120),
    MaildirPlan("otto@example.org", (Oddity.EIGHT_BIT_HEADER,), (Advice.ACCEPT_UIDLS,)),
    MaildirPlan("owen@example.org", (Oddity.LINE_END,), (Advice.ACCEPT_SIZES,)),
)
# The owner of Courier's mail.
MAIL_UID = 8
FOLDERS = ("INBOX", "INBOX.Bills", "INBOX.Bills.Old ones", "INBOX.Entw\u00fcrfe")
FLAGS = ("", "\\Seen \\Answered", "\\Deleted", "\\Flagged $Label1", "")
SCRIPT = b'require "fileinto";\r\nif header :contains "subject" "invoice" { fileinto "INBOX.Bills"; }\r\n'
SCRIPTS = Scripts({"filters": SCRIPT, "spare": b"keep;\r\n"}, active="filters")
# What stands for the manual's addresses and directories.
PLACES = {
    "10.1.0.2": PROXY,
    "10.1.0.3": DEAD_PROXY,
    "10.1.0.4": DEAD_PROXY,
    "10.2.0.11": OLD,
    "10.2.0.21": NEW,
    "/etc/homing": str(SITE),
    "/etc/dovecot": str(SITE),
}


def localized(text: str) -> str:
    for in_manual, here in PLACES.items():
        text = text.replace(in_manual, here)
    return text


def passed(what: str) -> None:
    print(f"ok      {sys.argv[1]}: {what}")


def accepts(user: str, password: str) -> bool:
    """Whether this login opens an INBOX at the old server. Courier hangs up while its authdaemond starts."""
    try:
        with Imap(Login(OLD, user, password)) as imap:
            imap.command("EXAMINE INBOX")
    except (Rejected, ConnectionError):
        return False
    return True


class Site:
    """The new Dovecot, Homing, Postfix and the users' clients, around an old server that runs."""

    def __init__(self, proxy_settings: str, postfix_settings: str, *, has_sieve: bool) -> None:
        self._has_sieve = has_sieve
        other_servers.wait_greetings(OLD)
        for user in USERS:
            self._fill(user)
        digest = run("openssl", "passwd", "-6", "-stdin", text=MASTER.password)
        (SITE / "masters").write_text(f"{MASTER.name}:{{CRYPT}}{digest}")
        recipe = block("docs/migrate/dovecot-2.4.md", "dovecot-2.4", "doveadm_password")
        recipe += block("docs/migrate/imap-server.md", "dovecot-2.4", "pop3_migration")
        recipe = localized(recipe).replace("SECRET", DOVEADM_PASSWORD)
        settings = Settings("2.4", prefix="INBOX.", separator=".", doveadm_port=None, more=recipe)
        Dovecot(SITE / "new", NEW, settings, [*USERS, *(plan.name for plan in MAILDIRS)])
        secret_file(SITE / "doveadm-password", DOVEADM_PASSWORD)
        secret_file(SITE / "migration-password", MASTER.password)
        self.start_proxy(proxy_settings)
        self.postfix = Postfix(SITE / "postfix", USERS, localized(postfix_settings))
        self.postfix.send("early")
        self.postfix.flush()
        self._downloads = {user: Downloads(SITE / user, self._login(PROXY, user)) for user in USERS}
        for user in USERS:
            self._check_downloads(user)
            # Courier marks what fetchmail has downloaded, which would hide the same fault in the migration.
            with Imap(self._login(OLD, user)) as imap:
                imap.command("SELECT INBOX")
                imap.command("STORE 3:* -FLAGS (\\Seen)")
        self._before = {user: read_mailbox(self._login(OLD, user)) for user in USERS}

    def start_proxy(self, settings: str) -> None:
        protocols = ["imap", "pop3", "lmtp", *(["managesieve"] if self._has_sieve else [])]
        self.proxy = Proxy(SITE / "proxy", PROXY, localized(settings), protocols)
        (self.proxy.directory / "users.txt").write_text("\n".join(USERS) + "\n")

    def must_refuse(self, reason: str) -> None:
        refused = self._run_command()
        if refused.status == 0 or reason not in refused.output.partition("nobody was migrated")[2]:
            raise Failure(f"the run must be refused with the words '{reason}'")
        for user in USERS:
            with Imap(self._login(PROXY, user)):
                must_be(f"{user} is at the old server", OLD in self.proxy.run("user", "sessions", user).output, True)
        passed(f"a run is refused with the words '{reason}'")

    def migrate(self) -> None:
        done = self._run_command()
        results = {user: line["result"] for user, line in done.report.items()}
        must_be("the run's results", (done.status, results), (0, dict.fromkeys(USERS, "migrated")))
        passed("the manual's command migrates all users")

    def check_outcome(self) -> None:
        self.postfix.flush()
        for user in USERS:
            old, new = (read_mailbox(self._login(address, user)) for address in (OLD, NEW))
            self._check_source(self._before[user], old)
            must_be(f"differences in {user}'s copy", differences(*comparable(old, new)), [])
            must_be(f"{user}'s scripts", new.scripts, SCRIPTS if self._has_sieve else None)
            self._check_downloads(user)
        passed("the copies are equal, and no flag has changed at the source")
        passed(f"each of {len(self.postfix.accepted)} mails is there once; mbsync and fetchmail download none again")
        check_secrets()

    def check_filter(self) -> None:
        self.postfix.send("invoice")
        self.postfix.flush()
        for user in USERS:
            must_be("filed invoices", self._subjects(user, "INBOX.Bills")[self.postfix.accepted[-1]], 1)
        passed("the Sieve script files new mail")

    def migrate_files(self, plan: MaildirPlan) -> None:
        maildir = OldMaildir(plan, ROOT / "srv" / plan.name / "Maildir", MAIL_UID)
        maildir.migrate(partial(self._run_for, plan.name))
        old, new = (read_mailbox(self._login(address, plan.name)) for address in (OLD, NEW))
        must_be(f"faults in {plan.name}'s copy", list(maildir.faults(old, new)), [])
        passed(f"an unopened Maildir with \\Deleted mail and {', '.join(plan.oddities)} migrates as declared")

    def _run_for(self, user: str, accepted: Sequence[str]) -> Run:
        options = (f"--accept={kind}" for kind in accepted)
        return self.proxy.migrate(user, "--to", "new", "--allow-clear-text", "--yes", *options)

    def _login(self, address: str, user: str) -> Login:
        return Login(address, user, PASSWORD, sieve_port=4190 if self._has_sieve else None)

    def _fill(self, user: str) -> None:
        """The expunge leaves a gap in the UIDs."""
        with Imap(self._login(OLD, user)) as imap:
            for place, folder in enumerate(map(folder_argument, FOLDERS)):
                if place > 0:
                    imap.command(f"CREATE {folder}")
                imap.command(f"SUBSCRIBE {folder}")
                for day, flags in enumerate(FLAGS, 1):
                    arrival = f'"{day:02}-Feb-2020 10:00:00 +0200"'
                    imap.command(f"APPEND {folder} ({flags}) {arrival}", message(f"saved {place}.{day} by {user}"))
                imap.command(f"SELECT {folder}")
                imap.command("CLOSE")
            imap.command("CREATE INBOX.Empty")
        if self._has_sieve:
            with Sieve(self._login(OLD, user)) as sieve:
                for name, text in SCRIPTS.texts.items():
                    sieve.put(name, text, is_active=name == SCRIPTS.active)

    def _run_command(self) -> Run:
        command = block("docs/migrate/imap-server.md", "bash", "user migrate")
        done = self.proxy.migrate(*shlex.split(command.removeprefix("homing user migrate")), "--yes")
        other_servers.append(SITE / "commands.log", f"{done}\n{done.report}\n")
        return done

    def _subjects(self, user: str, folder: str) -> Counter[str]:
        with Imap(self._login(PROXY, user)) as imap:
            imap.command(f"EXAMINE {folder_argument(folder)}")
            responses = imap.command("FETCH 1:* BODY.PEEK[HEADER]")
        return subjects(b"".join(response[2][-1] for response in responses if response[1] == b"FETCH"))

    def _check_downloads(self, user: str) -> None:
        """The user's home has each delivery once, and over all their runs the clients have fetched each mail once."""
        inbox, *others = (self._subjects(user, folder) for folder in FOLDERS)
        delivered = sorted(subject for subject in inbox.elements() if not subject.startswith("saved"))
        must_be(f"{user}'s deliveries", delivered, sorted(self.postfix.accepted))
        must_be(f"downloads of {user}'s mbsync", self._downloads[user].by_imap(), sum(others, inbox))
        must_be(f"downloads of {user}'s fetchmail", self._downloads[user].by_pop3(), inbox)

    def _check_source(self, before: Mailbox, after: Mailbox) -> None:
        must_be("changes at the source", differences(*comparable(before, after)), [])
        known = before.folders[INBOX].messages
        flags = {mail.flags for uid, mail in after.folders[INBOX].messages.items() if uid not in known}
        must_be("the flags of later mail at the source", flags, {()})


def comparable(earlier: Mailbox, later: Mailbox) -> tuple[Mailbox, Mailbox]:
    """Leaves out ACLs, which are not migrated, and the deliveries that only the later mailbox has."""

    def reduced(mailbox: Mailbox) -> Mailbox:
        folders = {path: replace(folder, acl={}) for path, folder in mailbox.folders.items()}
        messages = {uid: mail for uid, mail in folders[INBOX].messages.items() if uid <= last_uid}
        folders[INBOX] = replace(folders[INBOX], messages=messages)
        uidls = {uidl: texts for uidl, texts in (mailbox.uidls or {}).items() if uidl in (earlier.uidls or {})}
        return replace(mailbox, folders=folders, uidls=uidls)

    last_uid = max(earlier.folders[INBOX].messages)
    if max(later.folders[INBOX].messages, default=0) <= last_uid:
        raise Failure("no later mail has arrived")
    return reduced(earlier), reduced(later)


def logs() -> list[Path]:
    return [*SITE.glob("*/log"), *sorted(SITE.glob("*.log"), reverse=True)]


def check_secrets() -> None:
    """Looks for each password, also in base64 at any offset. The master's last word would survive any quoting."""
    for secret in (PASSWORD, DOVEADM_PASSWORD, MASTER.password.split()[-1]):
        forms = [secret.encode(), *(base64.b64encode(secret[start:].encode())[:-4] for start in range(3))]
        must_be(f"logs with {secret}", [log for log in logs() if any(form in log.read_bytes() for form in forms)], [])
    passed("no password is in a log, a report or the output")


def reload_cyrus(settings: dict[str, str]) -> None:
    """Waits until no process with the old settings is left."""
    other_servers.configure_cyrus(settings)
    master = int((ROOT / "run/cyrus-master.pid").read_text())
    children = run("pgrep", "--parent", str(master), "imapd|pop3d|timsieved", statuses=(0, 1)).split()
    os.kill(master, signal.SIGHUP)
    wait_until("Cyrus has reloaded", lambda: not any(Path("/proc", child).exists() for child in children))


def from_cyrus() -> None:
    other_servers.start_cyrus(OLD, ACCOUNTS)
    settings = block("docs/migrate/imap-server.md", "toml", "migration_password_file")
    site = Site(settings, block("docs/guides/delivery.md", "postfix", "lmtp_lhlo_timeout"), has_sieve=True)
    recipe = dict(line.split(": ") for line in block("docs/migrate/imap-server.md", "cyrus", "popminpoll").splitlines())
    # Both values are Debian's.
    reload_cyrus(recipe | {"autocreate_quota": "0"})
    site.must_refuse("made-up user")
    reload_cyrus(recipe | {"popminpoll": "1"})
    site.must_refuse("popminpoll")
    reload_cyrus(recipe)
    with site.postfix.stream():
        site.migrate()
    site.check_outcome()
    site.check_filter()


def add_second_password() -> None:
    directory = ROOT / "etc/courier"
    (directory / "migration-password").touch(0o600)
    secret_file(directory / "migration-password", MASTER.password)
    (directory / "authProg").touch(0o755)
    (directory / "authProg").write_text(block("docs/migrate/imap-server.md", "perl", "authtest"))
    other_servers.append(directory / "authdaemonrc", block("docs/migrate/imap-server.md", "courier", "authpipe"))
    in_root(ROOT, "authdaemond", "stop")
    in_root(ROOT, "authdaemond", "start")
    wait_until("Courier takes the second password", lambda: accepts(USERS[0], MASTER.password))
    logins = [(USERS[0], PASSWORD), (USERS[0], "wrong"), ("nobody@example.org", MASTER.password)]
    must_be("accepted logins", [accepts(*login) for login in logins], [True, False, False])
    passed("the second password works beside the user's own, and opens no unknown account")


def from_courier() -> None:
    other_servers.start_courier(OLD, (*ACCOUNTS, *(User(plan.name, PASSWORD) for plan in MAILDIRS)))
    maildirs = ", ".join(f"{user}={user}/Maildir/" for user in USERS)
    into_maildirs = [
        "virtual_mailbox_domains = example.org",
        f"virtual_mailbox_base = {ROOT}/srv",
        f"virtual_mailbox_maps = inline:{{{maildirs}}}",
        "virtual_minimum_uid = 8",
        "virtual_uid_maps = static:8",
        "virtual_gid_maps = static:8",
    ]
    settings = "mail_master_logins = false\n" + block("docs/migrate/imap-server.md", "toml", "migration_password_file")
    site = Site(settings, "\n".join(into_maildirs), has_sieve=False)
    site.must_refuse("made-up user")
    site.proxy.stop()
    add_second_password()
    site.start_proxy("\n".join(line for line in settings.splitlines() if "not for Courier" not in line))
    with site.postfix.stream():
        site.postfix.add_settings(localized(block("docs/migrate/imap-server.md", "postfix", "transport_maps")))
        wait_until("mail waits in the queue", lambda: '"deferred"' in run("postqueue", "-j"))
        site.migrate()
    site.check_outcome()
    for plan in MAILDIRS:
        site.migrate_files(plan)


SOURCES = {"cyrus": from_cyrus, "courier": from_courier}


def check_source(name: str) -> None:
    server = SERVERS[name]
    if not (other_servers.CACHE / server.root).exists():
        other_servers.make_root(server.root, server.packages)
    other_servers.WORK.mkdir(exist_ok=True)
    isolation.enter()
    other_servers.layer_over(server.root)
    other_servers.keep_log(ROOT / "dev/log", SITE / "source.log")
    SOURCES[name]()


def main() -> None:
    """Each source gets a process and namespaces of its own."""
    names = sys.argv[1:] or list(SOURCES)
    if os.geteuid() != 0 or not set(names) <= set(SOURCES):
        sys.exit(__doc__)
    if len(names) > 1:
        statuses = [subprocess.run([sys.executable, "-B", __file__, name], check=False).returncode for name in names]
        sys.exit(any(statuses))
    try:
        check_source(names[0])
    except (Void, Rejected, *other_servers.FAULTS) as error:
        for log in logs():
            print(f"---- {log}", *log.read_text(errors="replace").splitlines()[-20:], sep="\n")
        sys.exit(f"FAILED  {names[0]}: {error}")


if __name__ == "__main__":
    main()
