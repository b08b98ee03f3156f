"""Homing in a guest."""

from guest import PATIENCE, Guest, GuestError, wait_until

CONFIG, LOG, ADMIN = "/tmp/homing.toml", "/tmp/homing.log", "/tmp/admin"
# A debug build writes here what the sandbox has refused to it.
REFUSALS = "/tmp/refusals"
GROUP = "/sys/fs/cgroup/homing"
SETTINGS = 'user = "nobody"\nbase_dir = "/tmp"\n'
ADMIN_LISTENER = f'\n[[listener]]\ntype = "admin"\npath = "{ADMIN}"\n'


class Proxy:
    """It runs in a control group of its own, through all its upgrades."""

    def __init__(self, guest: Guest) -> None:
        self.guest = guest
        guest.run(f"echo +memory >/sys/fs/cgroup/cgroup.subtree_control; touch {REFUSALS}; chmod 622 {REFUSALS}")

    def configure(self, text: str) -> None:
        self.guest.write(CONFIG, SETTINGS + text + ADMIN_LISTENER)

    def try_start(self, memory_cap: str = "max") -> bool:
        """Returns whether it serves. If not, it has ended."""
        self.guest.run(f"""
            rmdir {GROUP} 2>/dev/null || true
            mkdir {GROUP}
            echo {memory_cap} >{GROUP}/memory.max
            echo 0 >{GROUP}/cgroup.procs
            HOMING_SANDBOX_REFUSALS={REFUSALS} setsid homing run --config {CONFIG} >{LOG} 2>&1 &""")
        wait_until("the proxy serves or ends", lambda: not self.processes() or " ready: " in self.log())
        return bool(self.processes())

    def start(self) -> None:
        if not self.try_start():
            raise GuestError(f"the proxy does not start:\n{self.log()}")

    def processes(self) -> list[str]:
        """The IDs of its main process and its keeper, and of their successors during an upgrade."""
        return self.guest.run(f"cat {GROUP}/cgroup.procs").split()

    def cpu_seconds(self) -> float:
        """Of all its processes so far, also of those that have ended."""
        return int(self.guest.run(f"grep usage_usec {GROUP}/cpu.stat").split()[1]) / 1e6

    def main_process(self) -> str:
        """The one that has mail threads."""
        threads = " ".join(f"/proc/{pid}/task/*/comm" for pid in self.processes())
        (path,) = self.guest.run(f"grep -lx mail-0 {threads} 2>/dev/null || true").split()
        return path.split("/")[2]

    def command(self, words: str, patience: float = PATIENCE) -> str:
        """An operator's command. Raises GuestError if it fails."""
        return self.guest.run(f"homing {words} -a {ADMIN}", patience)

    def upgrade(self, patience: float = PATIENCE) -> None:
        """Returns when the old process has ended."""
        old = self.main_process()
        self.command("upgrade", patience)
        wait_until("the old process ends", lambda: old not in self.processes(), patience)

    def stop(self, patience: float = PATIENCE) -> None:
        """Gracefully. Returns when its processes have ended."""
        self.guest.run(f"kill {self.main_process()}")
        wait_until("the proxy ends", lambda: not self.processes(), patience)

    def log(self) -> str:
        """Its last lines."""
        return self.guest.run(f"tail -n 200 {LOG}")

    def refusals(self) -> str:
        return self.guest.run(f"sort {REFUSALS} | uniq -c")
