#!/usr/bin/env python3
"""Provokes each failure of a migration that names a remedy, and follows it as printed: remedies.py [CASE]...

Needs root and `tests/setup.sh`. The variables are those of run.py.
"""

import os
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))

import isolation
from clients import Imap, Sieve
from dovecot import MASTER_PASSWORD, MASTER_USER, Dovecot
from dovecot_settings import DOVEADM_PASSWORD, DOVEADM_PORT, Namespace, Settings, section
from isolation import SITE, make_directory
from judge import differences, lost_mail, read_mailbox
from page_blocks import block
from parts.namespaces import ip
from parts.secret_files import secret_file
from proxy import Proxy, Run
from relay import relay
from servers import NEW, OLD, PORT_BEHIND_RELAY, PROXY

ANN, BEN, CLEO = USERS = ("ann@example.org", "ben@example.org", "cleo@example.org")
STANDBY = "127.0.2.22"
# No interface has these, so Homing takes them for other machines.
REMOTE = ("198.51.100.11", "198.51.100.21")
DIRECTORY = SITE / "case"
V23, V24 = Settings("2.3"), Settings("2.4")
LOGINS = f'migration_master_user = "{MASTER_USER}"\nmigration_password_file = "{DIRECTORY}/master-password"\n'
NEW_DOVECOT = block("docs/migrate/imap-server.md", "dovecot-2.4", "pop3_migration")
PULLING = NEW_DOVECOT[NEW_DOVECOT.index("dsync_features") :]


class Site:
    """Each user has mail in INBOX and Work at the old backend, and a Sieve script."""

    def __init__(
        self,
        stack: ExitStack,
        old: Settings,
        new: Settings,
        settings: str = "",
        standby: str = "",
        addresses: tuple[str, str] = (OLD, NEW),
    ) -> None:
        self.old = stack.enter_context(Dovecot(DIRECTORY / "old", addresses[0], old, USERS))
        self.new = stack.enter_context(Dovecot(DIRECTORY / "new", addresses[1], new, USERS))
        secret_file(DIRECTORY / "master-password", MASTER_PASSWORD)
        lines = [
            f'backends = "{self.old.address}@old {self.new.address}@new {standby}"',
            f'doveadm_password_file = "{secret_file(DIRECTORY / "doveadm-password", DOVEADM_PASSWORD)}"',
            f"doveadm_backend_port = {DOVEADM_PORT}",
            settings,
        ]
        self.proxy = stack.enter_context(Proxy(DIRECTORY / "proxy", PROXY, "\n".join(lines)))
        for user in USERS:
            save(self.old, user, "INBOX")
            save(self.old, user, old.name(("Work",)))
            with Sieve(self.old.login(user)) as sieve:
                sieve.put("main", b"keep;\r\n", is_active=True)

    def expect(self, status: int, phrase: str, *arguments: str) -> Run:
        run = self.proxy.migrate(*arguments, "--to", "new", "--yes")
        assert run.status == status and phrase in run.output, f"expected {status} and '{phrase}':\n{run}"
        return run

    def migrates(self, user: str, *arguments: str) -> Run:
        run = self.expect(0, "migrated", user, *arguments)
        self.judge(user, self.new)
        return run

    def judge(self, user: str, copy: Dovecot) -> None:
        found = differences(read_mailbox(self.old.login(user)), read_mailbox(copy.login(user)))
        assert not found, found

    def listed(self, text: str) -> tuple[str, str]:
        (self.proxy.directory / "list").write_text(text)
        return "--from", "list"


def save(server: Dovecot, user: str, folder: str) -> None:
    with Imap(server.login(user)) as imap:
        if folder != "INBOX":
            imap.command(f"CREATE {folder}")
        imap.command(f"APPEND {folder}", f"Subject: {user} at {server.address}\r\n\r\nHello.\r\n".encode())


def for_doveadm(setting: str) -> str:
    return section("protocol doveadm", section("namespace inbox", setting))


def self_signed(folder: Path, *addresses: str) -> tuple[Path, Path]:
    """Makes a certificate for these addresses, and its key."""
    certificate, key = folder / "backend.crt", folder / "backend.key"
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=backend"
    extensions = f"-addext subjectAltName=IP:{',IP:'.join(addresses)} -addext basicConstraints=CA:FALSE"
    subprocess.run(f"{request} {extensions} -keyout {key} -out {certificate}".split(), check=True, capture_output=True)
    return certificate, key


def printed(pattern: str, run: Run) -> str:
    found = re.search(pattern, run.output)
    assert found, f"no {pattern}:\n{run}"
    return found[1]


def selection(stack: ExitStack) -> None:
    """A run promises and reports only what it has seen."""
    site = Site(stack, V23, V24)
    site.expect(68, "list no account of the domain example.net", "--domain", "example.net")
    users = site.listed(f"E-Mail;Tag;Name\r\n{ANN};;Lee, Ann\r\n{BEN};new\r\n{BEN};old\r\nx\u202ey@example.org\r\n")
    plan = site.expect(0, "does not know the user", *users, "--dry-run").output
    assert plan.count("migrates") == 1 and plan.count("two tags") == 2, plan
    assert not site.new.home(ANN).exists()
    run = site.expect(75, "1 migrated, 3 refused", *users)
    assert "\u202e" not in (site.proxy.directory / run.arguments[-1]).read_text()
    assert "x\u202ey@example.org" in run.report
    run = site.expect(0, "2 migrated", "--domain", "example.org")
    assert run.output.count("could not compare POP3 UIDLs") == 1, run
    assert all("list = no" in " ".join(line["not_compared"]) for line in run.report.values())


def used_inbox(stack: ExitStack) -> None:
    """Dovecot 2.4 lacks the manual's block for `doveadm fs`."""
    site = Site(stack, V23, V24)
    save(site.new, ANN, "INBOX")
    Path(printed(r"Remove the file (\S+)", site.expect(75, "fs posix", ANN, "--overwrite"))).unlink()
    site.migrates(ANN)


def names(stack: ExitStack) -> None:
    """The new backend has another separator, lacks a namespace, cannot hold a name, and then has another prefix."""
    site = Site(stack, replace(V24, storage="mdbox", namespaces=(Namespace("Archive"),)), replace(V24, separator="."))
    save(site.old, ANN, "Archive/2020")
    site.migrates(ANN)
    save(site.old, BEN, "v1.2")
    kinds = printed(r"--accept ([a-z,]+)", site.expect(75, "its name is v1_2", BEN))
    site.expect(0, "accepted differences: folders", BEN, "--accept", kinds)
    site.new.restart(replace(V24, prefix="INBOX/"))
    site.expect(75, "old prefix within `protocol doveadm`", CLEO)
    site.new.restart(replace(V24, prefix="INBOX/", more=for_doveadm("prefix =")))
    site.migrates(CLEO)


def separator(stack: ExitStack) -> None:
    """Dovecot 2.3.19 crashes at a nested name if the other side has another separator, and has deleted a folder."""
    site = Site(stack, replace(V23, separator="."), V24)
    save(site.old, ANN, "Work.2020")
    with Imap(site.new.login(ANN)) as imap:
        for command in ("CREATE", "SUBSCRIBE", "UNSUBSCRIBE", "DELETE"):
            imap.command(f"{command} Gone")
    site.expect(75, "give the new backend the old one within `protocol doveadm`", ANN)
    site.new.restart(replace(V24, more=for_doveadm("separator = .")))
    site.migrates(ANN)


def script_file(stack: ExitStack) -> None:
    """The active script is a plain file, and the new backend has a newer stock script."""
    site = Site(stack, V23, V24)
    script = site.old.home(ANN) / ".dovecot.sieve"
    script.unlink()
    script.write_text("discard;\n")
    search = block("docs/migrate/old-maildirs.md", "bash", "find").replace("/var/vmail", str(site.old.directory))
    assert subprocess.check_output(search, shell=True, text=True) == f"{script}\n"
    os.utime(script, (1_500_000_000, 1_500_000_000))
    with Sieve(site.new.login(ANN)) as sieve:
        sieve.put("stock", b"keep;\r\n", is_active=True)
    site.expect(75, "`touch` it at the old backend", ANN)
    # dsync compares whole seconds.
    time.sleep(1)
    script.touch()
    assert "could not compare the text" in site.migrates(ANN).output
    assert (site.new.home(ANN) / script.name).read_text() == "discard;\n"


def links(stack: ExitStack) -> None:
    """The copy of a link follows an expunge between two runs, and its foreign mail is still found."""
    site = Site(stack, V23, V24)
    for user in (ANN, BEN):
        (site.old.home(user) / "maildir/.Job").symlink_to(".Work")
        (site.old.home(user) / "sieve/main.sieve").write_text('require "imapflags";')
        site.expect(75, "Sieve script main: the new backend cannot compile it", user)
    site.old.doveadm("expunge", "-u", ANN, "mailbox", "Work", "all")
    accepted = site.migrates(ANN, "--accept", "sieve").report[ANN]["accepted_differences"]
    assert accepted == [{"kind": "sieve", "folder": None, "count": 1}], accepted
    with Imap(site.new.login(BEN)) as imap:
        imap.command("APPEND Job", b"Subject: stray\r\n\r\n")
    site.expect(75, "never had (folder Job: 1 message)", BEN)


def linked_inbox(stack: ExitStack) -> None:
    """A folder is a link to the INBOX. No remedy may leave the mailbox empty."""
    site = Site(stack, V23, V24)
    (site.old.home(ANN) / "maildir/.Posteingang").symlink_to(".")
    run = site.expect(75, "leave out a folder that links to another with --exclude", ANN)
    assert "--accept" not in run.output, run
    site.expect(0, "migrated", ANN, "--exclude", "Posteingang")
    assert site.new.doveadm("mailbox", "status", "-u", ANN, "messages", "INBOX").split() == ["INBOX", "messages=1"]


def global_include(stack: ExitStack) -> None:
    """The new backend lacks a script of the site that a user includes. An upload would only warn of that."""
    (scripts := make_directory(DIRECTORY / "scripts")).chmod(0o777)
    site_scripts = section("sieve_script site", "type = global", f"path = {scripts}")
    site = Site(stack, V23, replace(V24, more=site_scripts))
    (site.old.home(ANN) / "sieve/main.sieve").write_text('require "include";\r\ninclude :global "spam";\r\n')
    site.expect(75, "Sieve script main: the new backend cannot compile it", ANN)
    assert site.new.doveadm("sieve", "list", "-u", ANN).split() == ["main", "ACTIVE"]
    (scripts / "spam.sieve").write_text("keep;\n")
    # What a crash during the test leaves.
    with Sieve(site.new.login(ANN)) as sieve:
        sieve.put("homing-probe-5f1c9a7e", b"keep;\r\n", is_active=True)
    site.migrates(ANN)


def lost_source(stack: ExitStack) -> None:
    """The old backend loses a mailbox after the first pass. The last one must not delete the only copy."""
    actions = stack.enter_context(relay(NEW, DOVEADM_PORT, PORT_BEHIND_RELAY))
    site = Site(stack, V23, replace(V24, storage="mdbox", doveadm_port=PORT_BEHIND_RELAY))
    before = read_mailbox(site.old.login(ANN))

    def lose() -> None:
        shutil.rmtree(site.old.home(ANN))
        read_mailbox(site.old.login(ANN))

    actions[ANN] = lose
    site.expect(75, "never had", ANN)
    assert not lost_mail(before, read_mailbox(site.new.login(ANN)))


def stock_settings(stack: ExitStack) -> None:
    """A global ACL and a default script of the new backend are no differences. An outdated `fileinto` is named."""
    (DIRECTORY / "default.sieve").write_text("keep;\n")
    script = section("sieve_script site", "type = default", "name = site", f"path = {DIRECTORY}/default.sieve")
    acl = section("namespace inbox", section("mailbox *", section("acl user=admin", "rights = lr")))
    new = replace(V24, has_acl=True, separator=".", more=f"{script}\n{acl}")
    site = Site(stack, replace(V24, has_acl=True), new, LOGINS)
    with Sieve(site.old.login(ANN)) as sieve:
        sieve.command('SETACTIVE ""')
    save(site.old, BEN, "Work/2020")
    with Sieve(site.old.login(BEN)) as sieve:
        sieve.put("main", b'require "fileinto"; fileinto "Work/2020";')
    report = site.expect(0, "3 migrated", "--domain", "example.org").report
    assert [user for user in USERS if "where Sieve files" in str(report[user]["not_compared"])] == [BEN], report


def public_name(stack: ExitStack) -> None:
    """A personal folder has the name of a public one at the new backend, whose mail must stay."""
    path = f"mail_path = {make_directory(DIRECTORY / 'public')}"
    public = section("namespace public", "type = public", "prefix = Team/", "separator = /", path)
    site = Site(stack, V23, replace(V24, more=f"{PULLING}{public}"), LOGINS)
    save(site.new, BEN, "Team/Sales")
    save(site.old, ANN, "Team/Sales")
    for options in (["--imapc"], []):
        site.expect(75, "rename that one", ANN, "--overwrite", *options)
    assert BEN in site.new.doveadm("fetch", "-u", BEN, "hdr.subject", "mailbox", "Team/Sales")
    with Imap(site.old.login(ANN)) as imap:
        imap.command("RENAME Team/Sales Sales")
    site.migrates(ANN)


def mbox(stack: ExitStack) -> None:
    """Messages without Date and Message-ID have one GUID there. These have the same size too."""
    site = Site(stack, replace(V23, storage="mbox"), replace(V24, more=PULLING), LOGINS)
    with Imap(site.old.login(ANN)) as imap:
        for number in range(2):
            imap.command("APPEND Work", f"Subject: {number}\r\n\r\nText {number}.\r\n".encode())
    site.expect(75, "which dsync would mix up: use --imapc", ANN)
    site.migrates(ANN, "--imapc")
    site.migrates(BEN)


def virtual_folder(stack: ExitStack) -> None:
    (make_directory(DIRECTORY / "virtual/All") / "dovecot-virtual").write_text("INBOX\n  all\n")
    location = f"location = virtual:{DIRECTORY}/virtual:INDEX=~/virtual"
    more = "mail_plugins = virtual\n" + section("namespace virtual", "prefix = Virtual/", "separator = /", location)
    site = Site(stack, replace(V23, more=more), V24)
    site.expect(75, "Virtual/All is virtual: leave its namespace out by --exclude", ANN)
    assert site.expect(0, "migrated", ANN, "--exclude", "Virtual*").report[ANN]["messages"] == 2


def uidl_format(stack: ExitStack) -> None:
    site = Site(stack, replace(V23, more="pop3_uidl_format = UID%u-%v"), V24, LOGINS)
    site.expect(75, "as by another pop3_uidl_format", ANN)
    site.expect(0, "accepted differences: uidls", BEN, "--accept", "uidls")
    site.new.restart(replace(V24, more="pop3_uidl_format = UID%{uid}-%{uidvalidity}"))
    site.migrates(ANN)


def own_command(stack: ExitStack) -> None:
    """With logins, a command's exit code is not taken on trust."""
    site = Site(stack, V23, V23, LOGINS)
    run = site.expect(75, "folder Work: it is missing", ANN, "--run", "true")
    assert "still at old" in run.output, run
    site.migrates(ANN, "--run", f"rm -r {site.new.home(ANN)} && cp -a {site.old.home(ANN)} {site.new.home(ANN)}")


def probe_after_own_command(stack: ExitStack) -> None:
    """A crash has left Homing's test script active. It is removed, although Homing leaves a command's scripts alone."""
    site = Site(stack, V23, V23, LOGINS)
    subprocess.run(["cp", "-a", f"{site.old.home(ANN)}/.", site.new.home(ANN)], check=True)
    with Sieve(site.new.login(ANN)) as sieve:
        sieve.put("homing-probe-5f1c9a7e", b"keep;\r\n", is_active=True)
    site.migrates(ANN, "--run", "true")
    assert site.new.doveadm("sieve", "list", "-u", ANN).split() == ["main", "ACTIVE"]


def group(stack: ExitStack) -> None:
    """Ann shares a folder with Ben, and he one with Cleo. Her failure in the last pass keeps all three at home."""
    sharing = replace(V23, has_acl=True, has_sharing=True, storage="mdbox")
    site = Site(stack, sharing, replace(sharing, version="2.4", storage="maildir"))
    for owner, guest in ((ANN, BEN), (BEN, CLEO)):
        with Imap(site.old.login(owner)) as imap:
            imap.command(f"SETACL Work {guest} lrswi")
    site.expect(0, f"shares folders with {BEN}", ANN, "--dry-run")
    site.expect(75, "2 refused", *site.listed(f"{ANN}\n{BEN}\n"))
    save(site.old, CLEO, "v1.2")
    everybody = ("--domain", "example.org", "--parallel", "1")
    site.expect(75, "2 refused, 1 failed", *everybody)
    assert site.proxy.run("user", "suspend", "--json").output.strip() == "[]"
    site.expect(0, "3 migrated", *everybody, "--accept", "folders")
    site.judge(ANN, site.new)


def pair(stack: ExitStack) -> None:
    standby = stack.enter_context(Dovecot(DIRECTORY / "standby", STANDBY, V24, USERS))
    site = Site(stack, V23, V24, f'[[tag]]\nname = "new"\nstandby = "{STANDBY}"', f"{STANDBY}@new")
    site.migrates(ANN)
    site.judge(ANN, standby)
    save(standby, BEN, "Contracts")
    site.expect(75, f"backend {STANDBY} has mail", BEN)
    site.proxy.run("backend", "disable", STANDBY)
    site.expect(0, "could not compare the other side of the pair (it is down)", CLEO)


def wrong_view(stack: ExitStack) -> None:
    """The master user may open only the INBOX, and the new backend lacks its settings for UIDLs."""
    plugins = "mail_plugins = acl\n" + section("protocol imap", "mail_plugins = acl imap_acl")
    site = Site(stack, replace(V23, more=f"{plugins}\n{section('plugin', 'acl = vfile')}"), V24, LOGINS)
    with Imap(site.old.login(BEN)) as imap:
        imap.command(f"SETACL INBOX {MASTER_USER} lrswipkxtea")
    for user in (ANN, BEN):
        site.expect(75, "by acl_user", user, "--imapc")
    site.old.restart(replace(V23, has_acl=True))
    site.expect(75, "lacks the plugin pop3_migration", ANN, "--imapc")
    site.new.restart(replace(V24, more=PULLING[: PULLING.index("namespace")] + "}"))
    site.expect(75, "lacks the namespace POP3-MIGRATION/", ANN, "--imapc")
    site.new.restart(replace(V24, more=PULLING + section("namespace inbox", "mail_path = ~/maildir")))
    site.expect(75, "mail_path outside the namespace", ANN, "--imapc")
    site.new.restart(replace(V24, more=PULLING))
    assert "no way back" in site.migrates(ANN, "--imapc").output


def unlisted(stack: ExitStack) -> None:
    """dsync copies a namespace with `list = no`, and spares foreign mail in it. imapc needs it listed."""
    archive = (Namespace("Archive", listing="no"),)
    site = Site(stack, replace(V23, namespaces=archive), replace(V24, namespaces=archive, more=PULLING), LOGINS)
    for user in USERS:
        save(site.old, user, "Archive/2020")
    site.migrates(ANN)
    save(site.new, BEN, "Archive/2021")
    site.expect(75, "never had (folder Archive/2021: 1 message)", BEN)
    site.expect(75, "its namespace needs list = children", CLEO, "--imapc")
    site.old.restart(replace(V23, namespaces=(Namespace("Archive", listing="children"),)))
    site.migrates(CLEO, "--imapc")


@contextmanager
def real_time_priority() -> Iterator[None]:
    """No ordinary process preempts the programs that are started meanwhile."""
    os.sched_setscheduler(0, os.SCHED_RR, os.sched_param(1))
    try:
        yield
    finally:
        os.sched_setscheduler(0, os.SCHED_OTHER, os.sched_param(0))


def tls(stack: ExitStack) -> None:
    """imapc is as private as the logins, and verifies the old backend if they do."""
    certificate, key = self_signed(DIRECTORY, OLD, NEW)
    old = replace(V23, more=f"ssl = yes\nssl_cert = <{certificate}\nssl_key = <{key}")
    new = f"ssl = yes\nssl_server_cert_file = {certificate}\nssl_server_key_file = {key}\n{PULLING}"
    site = Site(stack, old, replace(V24, more=new), f'{LOGINS}ssl_client_ca_file = "{certificate}"')
    site.expect(75, "needs the CA of the old one in ssl_client_ca_file", ANN, "--imapc")
    # With TLS the pop3c of 2.4.1 misses a response that arrives before its write has returned. On one machine that
    # happens whenever the old backend preempts it.
    with real_time_priority():
        site.new.restart(replace(V24, more=f"{new}\nssl_client_ca_file = {certificate}"))
    known = len(site.old.log())
    site.expect(0, "migrated", ANN, "--imapc")
    logins = re.findall(r"Login: user=.*", site.old.log()[known:])
    assert logins and all(", TLS" in login for login in logins), logins
    site.judge(ANN, site.new)


def remote_without_tls(stack: ExitStack) -> None:
    site = Site(stack, V23, V24, addresses=REMOTE)
    site.expect(75, "mail_backends_without_tls", ANN)
    site.expect(75, "TLS", ANN, "--allow-clear-text")
    assert not site.new.home(ANN).exists()
    site.proxy.add_setting(f'mail_backends_without_tls = "{" ".join(REMOTE)}"')
    site.migrates(ANN)


def remote_self_signed(stack: ExitStack) -> None:
    """The manual's listeners. The new Dovecot knows no pins, and has the old one's certificate as its CA."""
    def with_listener(settings: Settings, address: str) -> Settings:
        folder = make_directory(DIRECTORY / address)
        self_signed(folder, address)
        shutil.copy(DIRECTORY / REMOTE[0] / "backend.crt", folder / "ca.pem")
        lines = block("docs/migrate/dovecot-2.4.md", f"dovecot-{settings.version}", "doveadm-tls")
        return replace(settings, more=lines.replace("/etc/dovecot", str(folder)))

    site = Site(stack, with_listener(V23, REMOTE[0]), with_listener(V24, REMOTE[1]), addresses=REMOTE)
    site.expect(75, "doveadm_backend_tls_port", ANN)
    site.proxy.add_setting(block("docs/migrate/dovecot-2.4.md", "toml", "doveadm_backend_tls_port"))
    site.expect(75, "homing backend trust", ANN)
    assert not site.new.home(ANN).exists()
    trust = site.proxy.run("backend", "trust", "--yes")
    assert trust.status == 0 and "2 keys pinned" in trust.output, trust
    site.proxy.reload()
    site.migrates(ANN)


BY_DSYNC = (selection, used_inbox, names, separator, script_file, links, linked_inbox, global_include, lost_source,
            virtual_folder, group, pair, remote_without_tls, remote_self_signed)
WITH_LOGINS = (stock_settings, mbox, public_name, uidl_format, own_command, probe_after_own_command, wrong_view,
               unlisted, tls)
CASES: dict[str, Callable[[ExitStack], None]] = {case.__name__: case for case in (*BY_DSYNC, *WITH_LOGINS)}


def main() -> None:
    if not set(sys.argv[1:]) <= set(CASES):
        sys.exit(f"the cases are: {', '.join(CASES)}")
    isolation.enter()
    for address in REMOTE:
        ip("route", "add", "local", address, "dev", "lo")
    # A successful bind then says nothing about whose address it is.
    Path("/proc/sys/net/ipv4/ip_nonlocal_bind").write_text("1")
    failed = []
    for name in sys.argv[1:] or CASES:
        with ExitStack() as stack:
            stack.callback(shutil.rmtree, make_directory(DIRECTORY))
            try:
                CASES[name](stack)
                print(f"ok: {name}")
            except AssertionError as error:
                print(f"FAILED: {name}: {error}")
                failed.append(name)
    if failed:
        sys.exit(f"failed: {' '.join(failed)}")


if __name__ == "__main__":
    main()
