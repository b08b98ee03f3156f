"""Writes a planned Maildir as files, migrates it by the printed advice, and looks for each message in the copy."""

import os
import re
import subprocess
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path

from dovecot import Dovecot
from isolation import NOBODY
from judge import Mailbox, differences
from page_blocks import block
from parts.waiting import Void
from plan import Advice, MaildirPlan, Oddity
from proxy import Run
from snapshot import digest

# A time in 2004.
FIRST_ARRIVAL = 1_100_000_000
RAW_NAME = "Entw\u00fcrfe"
LINKS = ("Gesendet", "Sent Items")
OLD_FILTER = 'require "imapflags";\naddflag "$Work";\n'
ACCEPTED_KINDS = {Advice.ACCEPT_SIZES: "sizes", Advice.ACCEPT_UIDLS: "uidls"}


class OldMaildir:
    """A Maildir at Courier."""

    # What becomes CR LF in the copy.
    LINE_END = rb"\r?\n"

    def __init__(self, plan: MaildirPlan, path: Path, owner: int) -> None:
        self.plan = plan
        self._path = path
        self._owner = owner
        self._count = 0
        # The digests that the copy of each folder must have.
        self._texts: dict[str, Counter[str]] = defaultdict(Counter)
        for _ in range(plan.unread_messages):
            self._store("INBOX", tail="")
        for folder in ("INBOX", "Sent", "Spam"):
            self._store(folder)
            self._store(folder, tail=":2,ST")
        for oddity in plan.oddities:
            self._add(oddity)
        self._give_to_owner()

    def send_mail(self) -> None:
        """Changes the folder to which the links lead."""
        self._store("Sent")
        self._give_to_owner()

    def migrate(self, run_with: Callable[[Sequence[str]], Run]) -> None:
        """`run_with` accepts these kinds of differences. Raises Void unless just the declared advice is needed."""
        pending = set(self.plan.advice)
        accepted: list[str] = []
        while pending:
            run = run_with(accepted)
            printed = {advice for advice in pending if advice in run.output}
            if run.status == 0 or not printed:
                raise Void(f"none of this advice is given: {', '.join(pending)}\n{run}")
            if Advice.CORRECT_SCRIPT not in printed and "suspended_ms" in run.report.get(self.plan.name, {}):
                raise Void(f"the user was suspended in vain:\n{run}")
            for advice in printed - ACCEPTED_KINDS.keys():
                self._follow(advice, run)
            accepted += [kind for advice, kind in ACCEPTED_KINDS.items() if advice in printed]
            pending -= printed
        run = run_with(accepted)
        expected = [{"kind": kind, "folder": "INBOX", "count": 1} for kind in sorted(accepted)]
        if run.status != 0 or run.report[self.plan.name].get("accepted_differences", []) != expected:
            raise Void(f"the user must migrate, with the differences {expected}:\n{run}\n{run.report}")

    def faults(self, old: Mailbox, new: Mailbox) -> Iterator[str]:
        """The copy has the text of each file, the old server has lost none, and only accepted things differ."""
        for name, texts in self._texts.items():
            original, copy = (side.folders[name,].messages if (name,) in side.folders else {} for side in (old, new))
            if Counter(message.digest for message in copy.values()) != texts:
                yield f"the copy of {name} has other texts than the files"
            if len(original) != texts.total():
                yield f"{name} has {len(original)} of {texts.total()} messages at the old server"
        # No ACL was written. The texts are judged above, and the new server may add empty folders.
        excused = {"acl", *(kind for advice, kind in ACCEPTED_KINDS.items() if advice in self.plan.advice)}
        if Oddity.LINE_END in self.plan.oddities:
            excused.add("messages")
            old, new = (replace(side, uidls={uidl: [] for uidl in side.uidls or {}}) for side in (old, new))
        yield from (str(found) for found in differences(old, new, new.folders) if found.kind not in excused)

    def _give_to_owner(self) -> None:
        subprocess.run(["chown", "-hR", f"{self._owner}:{self._owner}", self._path.parent], check=True)

    def _store(self, folder: str, tail: str = ":2,S", header: bytes = b"", body: bytes = b"Hello.\n") -> None:
        self._count += 1
        directory = self._path if folder == "INBOX" else self._path / f".{folder}"
        for part in ("cur", "new", "tmp"):
            (directory / part).mkdir(parents=True, exist_ok=True)
        arrival = FIRST_ARRIVAL + self._count
        text = b"From: eve@example.net\nMessage-ID: <%d@example.net>\n%s\n%s" % (arrival, header, body)
        file = directory / ("cur" if tail else "new") / f"{arrival}.M1P1.host{tail}"
        file.write_bytes(text)
        os.utime(file, (arrival, arrival))
        self._texts[folder][digest(re.sub(self.LINE_END, b"\r\n", text))] += 1

    def _add(self, oddity: Oddity) -> None:
        match oddity:
            case Oddity.WRONG_SIZE:
                self._store("Spam", tail=",S=50:2,S")
            case Oddity.LINE_END:
                self._store("INBOX", body=b"Sent by a web form.\r\r\n")
            case Oddity.EIGHT_BIT_HEADER:
                self._store("INBOX", header=b"To: J\xfcrgen <j@example.org>\n")
            case Oddity.RAW_NAME:
                self._store(RAW_NAME)
            case Oddity.LINKED_FOLDER:
                for name in LINKS:
                    (self._path / f".{name}").symlink_to(".Sent")
                    self._texts[name] = self._texts["Sent"]
            case _:
                raise Void(f"this server cannot have {oddity}")

    def _follow(self, advice: Advice, run: Run) -> None:
        raise Void(f"this server cannot follow '{advice}':\n{run}")


class DovecotMaildir(OldMaildir):
    """Adds the oddities and the remedies that only Dovecot has."""

    LINE_END = rb"\r?\r?\n"

    def __init__(self, plan: MaildirPlan, old: Dovecot, new: Dovecot) -> None:
        self._old = old
        self._backends = (old, new)
        self._script = old.home(plan.name) / "sieve/rules.sieve"
        super().__init__(plan, old.home(plan.name) / "maildir", NOBODY)

    def set_locked(self, is_locked: bool) -> None:
        for backend in self._backends:
            backend.set_fields(self.plan.name, "nologin" if is_locked else "")

    def _add(self, oddity: Oddity) -> None:
        match oddity:
            case Oddity.SIEVE_LINK:
                (self._path / "rules.sieve").write_text("keep;\n")
                (self._path / ".dovecot.sieve").symlink_to("rules.sieve")
            case Oddity.OLD_FILTER:
                self._script.parent.mkdir()
                self._script.write_text(OLD_FILTER)
                (self._path.parent / ".dovecot.sieve").symlink_to("sieve/rules.sieve")
            case Oddity.NOLOGIN:
                self.set_locked(True)
            case _:
                super()._add(oddity)

    def _follow(self, advice: Advice, run: Run) -> None:
        match advice:
            case Advice.IGNORE_SIZES | Advice.STAT_DIRECTORIES:
                self._old.restart(replace(self._old.settings, more=f"{self._old.settings.more}\n{advice}"))
            case Advice.RENAME:
                (self._path / f".{RAW_NAME}").rename(self._path / run.output.partition(advice)[2].split("'")[1])
            case Advice.CORRECT_SCRIPT:
                self._script.write_text(OLD_FILTER.replace("imapflags", "imap4flags"))
            case Advice.ADD_PASSDB:
                for backend in self._backends:
                    self._add_passdb(backend)

    def _add_passdb(self, backend: Dovecot) -> None:
        recipes = {
            "2.3": block("docs/migrate/old-maildirs.md", "dovecot-2.3", "locked"),
            "2.4": block("docs/migrate/old-maildirs.md", "dovecot-2.4", "locked"),
        }
        hashed = backend.doveadm("pw", "-p", "made-up-and-forgotten")
        (backend.directory / "locked").write_text(f"{self.plan.name}:{hashed}")
        recipe = recipes[backend.settings.version].replace("/etc/dovecot", str(backend.directory))
        backend.restart(replace(backend.settings, first_passdb=recipe))
