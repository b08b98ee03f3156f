"""Migrates the users of a planned site as an operator would, and notes where the outcome is not the declared one."""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from unicodedata import normalize

import leftovers
from account import SHARED_FOLDER, Account
from clients import Imap, Login, Rejected, folder_name
from dovecot import MASTER_PASSWORD
from dovecot_settings import DOVEADM_PASSWORD
from judge import Mailbox, differences, lost_mail, read_mailbox
from old_maildir import DovecotMaildir
from plan import DOMAIN, Leftover, MaildirPlan, Oddity, Remedy, SitePlan, UserPlan
from proxy import Run
from servers import Servers

REPORT_FIELDS = {"user", "tag", "result", "detail", "time", "not_compared"}
FIELDS_OF_SUCCESS = REPORT_FIELDS | {"messages", "suspended_ms"}
# The exit code after a failed or refused user.
TEMPORARY_FAILURE = 75


class Trial:
    def __init__(self, plan: SitePlan, servers: Servers) -> None:
        self.faults: list[str] = []
        self._plan = plan
        self._servers = servers
        self._accounts = {user: Account(plan.seed, user, plan.old, self._at_proxy(user)) for user in plan.users}
        # Each mailbox at the old backend, as its user has last left it.
        self._expected: dict[UserPlan, Mailbox] = {}

    def run(self) -> None:
        for maildir in self._plan.maildirs:
            self._migrate_files(maildir)
        users = self._plan.users
        for user in users:
            self._prepare(user)
        for user in users:
            if Leftover.HALF_COPY in user.leftovers:
                self._fail_on_full_disk(user)
            elif partner := user.guest or user.host:
                self._expect_refusal(user, "shares folders with", partner, Remedy.SPLIT)
            elif user.remedy:
                self._expect_refusal(user, "never had", Remedy.OVERWRITE)
        others = []
        for user in users:
            if user.remedy is Remedy.REMOVE:
                leftovers.remove_mail(self._servers.new, user)
            if user.remedy is Remedy.OVERWRITE or user.remedy is Remedy.SPLIT:
                self._expect_migration([user], user.name, user.remedy)
            else:
                others.append(user)
        if others:
            self._expect_migration(others, *self._selection(others))
        self._check_secrets()

    def _migrate_files(self, user: MaildirPlan) -> None:
        backends = self._servers.old, self._servers.new
        maildir = DovecotMaildir(user, *backends)
        self._servers.during_first_pass[user.name] = maildir.send_mail
        maildir.migrate(lambda kinds: self._migrate(user.name, *(f"--accept={kind}" for kind in kinds)))
        if Oddity.NOLOGIN in user.oddities:
            for backend in backends:
                with suppress(Rejected), Imap(backend.login(user.name)):
                    self.faults.append(f"{user.name} is no longer locked at {backend.address}")
            maildir.set_locked(False)
        old, new = (read_mailbox(backend.login(user.name)) for backend in backends)
        self.faults += [f"{user.name}: {fault}" for fault in maildir.faults(old, new)]

    def _at_proxy(self, user: UserPlan) -> Login:
        return replace(self._servers.old.login(user.name), address=self._servers.proxy.address)

    def _read_old(self, user: UserPlan) -> Mailbox:
        return read_mailbox(self._servers.old.login(user.name))

    def _read_new(self, user: UserPlan) -> Mailbox:
        return read_mailbox(self._servers.new.login(user.name))

    def _note(self, user: UserPlan, what: str, findings: Iterable[object]) -> None:
        self.faults += [f"{user.name}: {what}: {finding}" for finding in findings]

    def _prepare(self, user: UserPlan) -> None:
        self._accounts[user].fill()
        # Only a namespace without a prefix can keep the subscription of a shared folder.
        if user.host and not self._plan.old.prefix and not self._plan.new.prefix:
            self._accounts[user].subscribe(("Shared", user.host, *SHARED_FOLDER))
        self._expected[user] = self._read_old(user)
        planned = {tuple(normalize("NFC", level) for level in path) for path in user.folders}
        self._note(user, "the judge does not see a folder", planned - set(self._expected[user].folders))
        leftovers.leave(self._servers.new, user)

    def _selection(self, users: Sequence[UserPlan]) -> tuple[str, str]:
        if self._plan.is_by_domain:
            return "--domain", DOMAIN
        path = self._servers.proxy.directory / "list"
        path.write_text("".join(f"{user.name}\n" for user in users))
        return "--from", path.name

    def _migrate(self, *arguments: str) -> Run:
        accept = ["--accept", ",".join(self._plan.accepted)] if self._plan.accepted else []
        run = self._servers.proxy.migrate(*arguments, "--to", "new", "--yes", *accept)
        is_success = all(line["result"] in ("migrated", "skipped") for line in run.report.values())
        if run.report and run.status != (0 if is_success else TEMPORARY_FAILURE):
            self.faults.append(f"the exit code {run.status} does not fit the report of: {' '.join(arguments)}")
        return run

    def _check_result(self, user: UserPlan, run: Run, result: str) -> bool:
        """Whether the user has this result. Whatever it is, the old mailbox must be as the user has left it."""
        self._note(user, "the old mailbox has changed", differences(self._expected[user], self._read_old(user)))
        line = run.report.get(user.name, {"result": "not in the report", "detail": f"exit code {run.status}"})
        if line["result"] != result:
            self._note(user, f"{line['result']} instead of {result}", [line["detail"]])
            return False
        fields = FIELDS_OF_SUCCESS if result == "migrated" else REPORT_FIELDS
        self._note(user, "the report lacks a field", sorted(fields - set(line)))
        home = self._servers.new if result == "migrated" else self._servers.old
        with Imap(self._at_proxy(user)):
            shown = self._servers.proxy.run("user", "show", user.name).output
        if f"on backend {home.address}" not in shown:
            self._note(user, f"{result}, but not at {home.address}", [shown])
        return True

    def _fail_on_full_disk(self, user: UserPlan) -> None:
        run = self._migrate(user.name)
        leftovers.enlarge_disk(self._servers.new.home(user.name))
        self._check_result(user, run, "failed")

    def _expect_refusal(self, user: UserPlan, *phrases: str) -> None:
        before = self._read_new(user)
        run = self._migrate(user.name)
        if self._check_result(user, run, "refused"):
            detail = run.report[user.name]["detail"]
            self._note(user, "the refusal does not say", (phrase for phrase in phrases if phrase not in detail))
        self._note(user, "mail is gone at the new backend", lost_mail(before, self._read_new(user)))

    def _expect_migration(self, users: Sequence[UserPlan], *arguments: str) -> None:
        waiting = self._servers.during_first_pass
        waiting.update({user.name: partial(self._make_changes, user) for user in users if user.changes})
        run = self._migrate(*arguments)
        for user in users:
            has_missed_changes = waiting.pop(user.name, None) is not None
            if not self._check_result(user, run, "migrated"):
                continue
            if has_missed_changes:
                self._note(user, "no changes were made", ["the relay has seen no first pass"])
            self._judge(user)
            if user.host and run.report.get(user.host, {}).get("result") == "migrated":
                self._check_sharing(user, user.host)

    def _make_changes(self, user: UserPlan) -> None:
        try:
            self._accounts[user].make_changes()
            self._expected[user] = self._read_old(user)
        except (OSError, Rejected) as error:
            self._note(user, "cannot work during the first pass", [error])

    def _judge(self, user: UserPlan) -> None:
        # Dovecot may make a folder of a namespace's root.
        roots = [space.name for space in self._plan.new.namespaces]
        automatic = [(name,) for name in (*self._plan.new.automatic, *roots)]
        try:
            found = differences(self._expected[user], self._read_new(user), automatic)
        except (OSError, Rejected) as error:
            self._note(user, "migrated, but cannot be read", [error])
            return
        self._note(user, "migrated, but differs", (one for one in found if one.kind not in self._plan.accepted))

    def _check_sharing(self, guest: UserPlan, host: str) -> None:
        name = self._plan.new.name(("Shared", host, *SHARED_FOLDER))
        with Imap(self._at_proxy(guest)) as imap:
            listed = [folder_name(response[2]) for response in imap.ask('LIST "" *', "LIST")]
        if name not in listed:
            self._note(guest, "migrated with the owner, but no longer sees", [name])

    def _check_secrets(self) -> None:
        servers = self._servers
        texts = {
            "Homing's output": "".join(map(str, servers.proxy.history)),
            "Homing's log": servers.proxy.log(),
            "the old backend's log": servers.old.log(),
            "the new backend's log": servers.new.log(),
        }
        for place, text in texts.items():
            if MASTER_PASSWORD in text or DOVEADM_PASSWORD in text:
                self.faults.append(f"a password is in {place}")
