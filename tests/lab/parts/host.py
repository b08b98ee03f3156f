"""A host that a script of tests/lab/packages has booted, and how long a test waits for such hosts."""

import subprocess
from pathlib import Path

from parts.waiting import Failure, Wait, expect

# Seconds, for any wait: the storage check alone may take 90.
PATIENCE = 150
NAMESPACES = "--mount --pid --net --ipc --uts --cgroup --root --wd"
PATH = "/usr/sbin:/usr/bin:/sbin:/bin"
# The exit statuses of `homing status --check` that page nobody.
QUIET = (0, 1)

wait_until = Wait(PATIENCE, 1, Failure).until


class Host:
    """A systemd in namespaces of its own."""

    def __init__(self, address: str, init_pid: str) -> None:
        self.address = address
        self.init_pid = init_pid

    def path(self, name: str) -> Path:
        return Path(f"/proc/{self.init_pid}/root{name}")

    def write(self, name: str, text: str, mode: int = 0o644) -> None:
        """Replaces a file in one step, so that no daemon reads half of it."""
        new = self.path(f"{name}.new")
        new.parent.mkdir(exist_ok=True)
        new.write_text(text)
        new.chmod(mode)
        new.rename(self.path(name))

    def append(self, name: str, text: str) -> None:
        self.write(name, self.path(name).read_text() + text)

    def edit(self, name: str, old: str, new: str) -> None:
        text = self.path(name).read_text()
        expect(old in text, f"{name} at {self.address} has no {old!r}")
        self.write(name, text.replace(old, new, 1))

    def attempt(self, script: str) -> subprocess.CompletedProcess[str]:
        enter = f"nsenter -t {self.init_pid} {NAMESPACES}".split()
        return subprocess.run(
            [*enter, "sh", "-ec", f"cd; {script}"],
            env={"PATH": PATH, "HOME": "/root"},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=PATIENCE,
            check=False,
        )

    def run(self, script: str) -> str:
        result = self.attempt(script)
        expect(result.returncode == 0, f"`{script}` fails at {self.address}: {result.stdout}{result.stderr}")
        return result.stdout

    def in_network(self, *command: str) -> list[str]:
        """The command line that runs a program of this machine in the host's network."""
        return ["nsenter", "-t", self.init_pid, "-n", *command]

    def route(self, *words: str) -> None:
        subprocess.run(self.in_network("ip", "route", "replace", *words), check=True)

    def status(self) -> subprocess.CompletedProcess[str]:
        return self.attempt("homing status --check")

    def log(self) -> str:
        return self.attempt("journalctl -b --no-hostname").stdout
