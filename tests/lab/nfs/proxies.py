"""The ring of Homing proxies, with the settings of the manual, and the operator's commands."""

import contextlib
import json
import os
import re
import secrets
import signal
import subprocess
from pathlib import Path

import manual
import site_files
from parts.ports import accepts
from parts.secret_files import secret_file
from parts.waiting import Void
from patience import PATIENCE, wait_until

LISTENERS = """
[[listener]]
type = "ring"
address = "{address}:9090"

[[listener]]
type = "health"
address = "{address}:9092"

[[listener]]
type = "imap"
address = "{address}:143"

[[listener]]
type = "lmtp"
address = "{address}:24"
allow = ["10.1.0.0/24"]
"""


class Proxy:
    """One proxy, through all its upgrades."""

    def __init__(self, program: Path, address: str, settings: str, directory: Path) -> None:
        self.address = address
        base = directory / address
        base.mkdir()
        # Homing gives up root.
        base.chmod(0o777)
        self.admin_socket = base / "admin"
        self._log = directory / f"{address}.log"
        file = directory / f"{address}.toml"
        own = f'base_dir = "{base}"\nstate_path = "{base}/state"\nuser = "nobody"\n'
        file.write_text(own + settings + LISTENERS.format(address=address))
        with self._log.open("w") as log:
            self._first_process = subprocess.Popen(
                [program, "run", "--config", file],
                env={
                    "HOMING_ADMIN_SOCKET": str(self.admin_socket),
                    "HOMING_SANDBOX_REFUSALS": os.environ.get("HOMING_SANDBOX_REFUSALS", ""),
                },
                stdin=subprocess.DEVNULL,
                stderr=log,
                process_group=0,
            )

    def wait_for_start(self) -> None:
        """Raises Void with Homing's message if it rejects its settings."""
        process = self._first_process
        wait_until(f"{self.address} listens", lambda: process.poll() is not None or accepts(self.address, 143))
        if process.poll() is not None:
            raise Void(f"the proxy {self.address} did not start: {self._log.read_text().strip()}")

    def _takeovers(self) -> list[tuple[str, str]]:
        """The process and the number of sessions of each upgrade so far."""
        return re.findall(r"process (\d+) has taken over (\d+) mail session", self._log.read_text())

    def upgrade(self) -> int:
        """Returns how many sessions the new process has taken over, once the old one has ended."""
        earlier = self._takeovers()
        old = int(earlier[-1][0]) if earlier else self._first_process.pid
        os.kill(old, signal.SIGUSR2)
        wait_until(f"a new process has taken over at {self.address}", lambda: self._takeovers() != earlier)
        # The test is the first process of its namespace, so it has inherited every process whose parent has ended.
        wait_until(f"the old process at {self.address} has ended", lambda: os.waitpid(old, os.WNOHANG)[0] == old)
        return int(self._takeovers()[-1][1])

    def kill(self) -> None:
        """Ends all processes of the proxy, which share a process group."""
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self._first_process.pid, signal.SIGKILL)
        self._first_process.wait()
        wait_until(f"{self.address} has closed its ports", lambda: not accepts(self.address, 143))


class Ring:
    """All proxies. They start with empty state. `settings` lack only the listeners."""

    def __init__(self, program: Path, settings: str, directory: Path) -> None:
        self._program = program
        directory.mkdir()
        password_file = secret_file(directory / "doveadm-password", site_files.doveadm_password(directory.parent))
        ring_secret = secret_file(directory / "ring-secret", secrets.token_hex(32))
        published_path = manual.value(manual.HOMING, "doveadm_backend_password_file")
        # The guests have no certificates.
        without_tls = f'mail_backends_without_tls = "{" ".join(manual.BACKENDS)}"\n'
        secret = f'director_ring_secret_file = "{ring_secret}"\n'
        whole = secret + without_tls + settings.replace(published_path, str(password_file))
        self.proxies = [Proxy(program, address, whole, directory) for address in manual.PROXIES]

    def _run(self, *words: str) -> subprocess.CompletedProcess[str]:
        command = [str(self._program), *words, "-a", str(self.proxies[0].admin_socket)]
        return subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE, check=False)

    def command(self, *words: str) -> str:
        """Runs `homing WORDS` at the first proxy, and returns its output. Raises Void if it fails."""
        done = self._run(*words)
        if done.returncode != 0:
            raise Void(f"homing {' '.join(words)} exited with {done.returncode}: {done.stderr.strip()}")
        return done.stdout

    def move(self, pace: str, user: str, backend: str) -> None:
        """Repeats the command while the user must stay. A process can wait for a minute for an NFS 4 lock."""

        def has_moved() -> bool:
            done = self._run("user", "move", pace, user, backend)
            if done.returncode not in (0, os.EX_TEMPFAIL):
                raise Void(f"homing user move exited with {done.returncode}: {done.stderr.strip()}")
            return done.returncode == 0

        wait_until(f"{user} moves to {backend}", has_moved)

    def wait_for_start(self) -> None:
        """Returns when the ring accepts commands."""
        for proxy in self.proxies:
            proxy.wait_for_start()
        self.wait_for_sync()

    def wait_for_sync(self) -> None:
        """The manual asks for this between two upgrades."""
        wait_until("the ring is synced", self._is_synced)

    def _is_synced(self) -> bool:
        done = self._run("ring", "status", "--json")
        if done.returncode != 0:
            return False
        statuses = [row["status"] for row in json.loads(done.stdout)]
        return all(status in ("ring synced", "synced") for status in statuses)

    def is_up(self, backend: str) -> bool:
        """Whether the ring has this backend in service."""
        rows = json.loads(self.command("status", "--json"))
        return any(row["address"] == backend and row["state"] == "up" for row in rows)

    def backend_of(self, user: str) -> str:
        """Where the ring has placed a user."""
        return str(json.loads(self.command("status", user, "--json"))[0]["current"])

    def kill(self) -> None:
        for proxy in self.proxies:
            proxy.kill()
