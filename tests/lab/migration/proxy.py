"""One Homing that is ready to migrate users from the tag `old`. It needs `isolation.enter`.

    password = secret_file(SITE / "doveadm-password", DOVEADM_PASSWORD)
    settings = f'backends = "127.0.2.11@old 127.0.2.21@new"\\ndoveadm_password_file = "{password}"\\n...'
    with Proxy(SITE / "proxy", "127.0.1.1", settings) as proxy:
        run = proxy.migrate("ann@example.org", "--to", "new")
"""

import json
import shlex
import subprocess
from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Self

from isolation import PATIENCE, PROGRAM, make_directory, wait_until
from parts.waiting import Void

PORTS = {"imap": 143, "pop3": 110, "managesieve": 4190, "lmtp": 24}
# Seconds for one command.
COMMAND_TIMEOUT = 300.0


@dataclass(frozen=True)
class Run:
    """A finished command."""

    arguments: tuple[str, ...]
    status: int
    # Standard output and standard error.
    output: str
    # The lines of a migration's report, by user.
    report: dict[str, dict[str, Any]] = field(default_factory=dict)

    def __str__(self) -> str:
        return f"$ homing {shlex.join(self.arguments)}\n{self.output}(exit code {self.status})"


class Proxy:
    """Runs from its creation until `stop`, or the end of a `with` block. Its map requires home records."""

    def __init__(self, directory: Path, address: str, settings: str, protocols: Iterable[str] = PORTS) -> None:
        """`settings` is TOML with the backends, and may end with tables. The map, state and listeners are added."""
        self.directory = make_directory(directory)
        self.address = address
        # All commands since the start.
        self.history: list[Run] = []
        self._configure(settings, protocols)
        (directory / "users").write_text("* old\n")
        with (directory / "log").open("a") as log:
            self._process = subprocess.Popen(self.command("run"), stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        try:
            self._require_records()
        except Void:
            self.stop()
            raise
        self.history.clear()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def stop(self) -> None:
        self._process.terminate()
        self._process.wait(PATIENCE)

    def command(self, *arguments: str) -> list[str]:
        return [str(PROGRAM), *arguments, "--config", str(self.directory / "homing.toml")]

    def run(self, *arguments: str) -> Run:
        done = subprocess.run(
            self.command(*arguments),
            cwd=self.directory,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=COMMAND_TIMEOUT,
            check=False,
        )
        run = Run(arguments, done.returncode, done.stdout)
        self.history.append(run)
        return run

    def migrate(self, *arguments: str) -> Run:
        """Runs `user migrate`, and reads its report."""
        report = self.directory / f"report-{len(self.history)}.jsonl"
        run = self.run("user", "migrate", *arguments, "--report", report.name)
        lines = [json.loads(line) for line in report.read_text().splitlines()] if report.exists() else []
        return replace(run, report={line["user"]: line for line in lines})

    def add_setting(self, line: str) -> None:
        file = self.directory / "homing.toml"
        file.write_text(f"{line}\n{file.read_text()}")
        self.reload()

    def reload(self) -> None:
        run = self.run("reload")
        if run.status != 0:
            raise Void(str(run))

    def log(self) -> str:
        return (self.directory / "log").read_text(errors="replace")

    def _configure(self, settings: str, protocols: Iterable[str]) -> None:
        lines = [
            'user = "nobody"',
            "cores = 1",
            "distinct_domainless_names = true",
            f'user_map = "{self.directory}/users"',
            f'state_path = "{self.directory}/state"',
            settings,
            f'[[listener]]\ntype = "admin"\npath = "{self.directory}/admin"',
        ]
        for protocol in protocols:
            lines.append(f'[[listener]]\ntype = "{protocol}"\naddress = "{self.address}:{PORTS[protocol]}"')
            if protocol == "lmtp":
                lines.append('allow = ["127.0.0.0/8"]')
        (self.directory / "homing.toml").write_text("\n".join(lines) + "\n")

    def _require_records(self) -> None:
        def has_records() -> bool:
            if self._process.poll() is not None:
                raise Void(f"Homing does not start:\n{self.log()}")
            return (self.directory / "admin").exists() and self.run("user", "home", "--init").status == 0

        wait_until("Homing keeps home records", has_records)
        (self.directory / "users").write_text("* old\nrequire home records\n")
        reload = self.run("user-map", "--reload")
        if reload.status != 0:
            raise Void(str(reload))
