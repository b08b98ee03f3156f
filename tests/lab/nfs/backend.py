"""A backend: Dovecot in an emulated machine, which has its own kernel and so its own NFS cache."""

import imaplib
import signal
import socket
import subprocess
import time
import uuid
from pathlib import Path

import host
import manual
from initramfs import Image
from parts import qemu
from parts.namespaces import ip
from parts.ports import accepts
from parts.waiting import Void
from patience import PATIENCE, wait_until

# A shell in the guest. Only the test's network namespace reaches it.
SHELL_PORT = 2323
# Linux tries an NFS 4 lock again after 30 s at most.
SECONDS_TO_END = 35


class Backend:
    """One machine with its two network cables. It is off until `power_on`."""

    def __init__(self, address: str, image: Image, directory: Path) -> None:
        self.address = address
        self._image = image
        self._number = address.rpartition(".")[2]
        self._storage_address = f"{manual.NFS_SERVER.rpartition('.')[0]}.{self._number}"
        self._console = directory / f"backend-{address}.log"
        self._console.touch()
        self._qemu: subprocess.Popen[bytes] | None = None
        for bridge in (host.MAIL_BRIDGE, host.STORAGE_BRIDGE):
            ip("tuntap", "add", self._tap(bridge), "mode", "tap")
            ip("link", "set", self._tap(bridge), "master", bridge, "up")

    def _tap(self, bridge: str) -> str:
        return f"{bridge}{self._number}"

    def is_on(self) -> bool:
        """A frozen machine is on too."""
        return self._qemu is not None and self._qemu.poll() is None

    def power_on(self) -> None:
        """Returns at once. `wait_for_dovecot` waits for the end of the boot."""
        kernel_options = (
            f"console=ttyS0 NAME=backend{self._number} MAIL_ADDRESS={self.address} GATEWAY={host.GATEWAY} "
            f"STORAGE_ADDRESS={self._storage_address} SHELL_PORT={SHELL_PORT}"
        )
        command = [f"{host.UNPACKED}/usr/bin/qemu-system-x86_64", "-accel", "tcg", "-m", "512"]
        command += qemu.boot_options(host.UNPACKED, self._image.kernel, self._image.initramfs, kernel_options)
        command += ["-chardev", f"file,id=console,path={self._console},append=on", "-serial", "chardev:console"]
        for index, bridge in enumerate((host.MAIL_BRIDGE, host.STORAGE_BRIDGE)):
            mac = f"52:54:00:00:0{index}:{int(self._number):02x}"
            command += ["-netdev", f"tap,id={bridge},ifname={self._tap(bridge)},script=no,downscript=no"]
            command += ["-device", f"virtio-net-pci,netdev={bridge},romfile=,mac={mac}"]
        self._qemu = subprocess.Popen(command, env=host.ENVIRONMENT, stdin=subprocess.DEVNULL)

    def wait_for_dovecot(self) -> None:
        """Returns when Dovecot answers. Raises Void if the machine goes off instead."""
        wait_until(f"{self.address} has booted", lambda: not self.is_on() or accepts(self.address, 143))
        if not self.is_on():
            raise Void(f"{self.address} went off during its boot; see {self._console}")
        imaplib.IMAP4(self.address, timeout=PATIENCE).logout()

    def power_off(self) -> None:
        """Returns when the machine is gone, with all that it had not yet written."""
        if self._qemu is not None:
            self._qemu.kill()
            self._qemu.wait()

    def freeze(self) -> None:
        """Stops the whole machine, as a stalled hypervisor does."""
        self._signal(signal.SIGSTOP)

    def thaw(self) -> None:
        """The machine goes on where it stopped, unless it is off."""
        self._signal(signal.SIGCONT)

    def _signal(self, number: signal.Signals) -> None:
        if self._qemu is not None:
            self._qemu.send_signal(number)

    def cut(self) -> None:
        """Drops all packets between the backend and the proxies. It still reaches its storage."""
        ip("link", "set", self._tap(host.MAIL_BRIDGE), "nomaster")

    def reconnect(self) -> None:
        """Ends a cut."""
        ip("link", "set", self._tap(host.MAIL_BRIDGE), "master", host.MAIL_BRIDGE)

    def shell(self, command: str) -> str:
        """Runs a command in the guest, and returns its output."""
        with socket.create_connection((self._storage_address, SHELL_PORT), PATIENCE) as connection:
            connection.sendall(f"{command}; exit\n".encode())
            return connection.makefile(errors="replace").read()

    def enable_sharing(self) -> None:
        """Adds the recipe for shared folders to Dovecot's configuration, until the next boot."""
        old_logins = self._login_processes()
        said = self.shell("cd /etc/dovecot && cat sharing.conf >>dovecot.conf && doveadm reload 2>&1 && echo reloaded")
        if "reloaded" not in said:
            raise Void(f"{self.address} rejects the recipe for shared folders: {said}")
        wait_until(f"{self.address} has reloaded", lambda: old_logins.isdisjoint(self._login_processes()))
        self.flush_log()

    def _login_processes(self) -> set[str]:
        return set(self.shell("pidof imap-login").split())

    def end_sessions(self) -> None:
        """Ends the processes that users still have, and waits for their end.

        They first get time to end by themselves. A kick would interrupt a wait for a lock, and that logs an error.
        """
        for _ in range(SECONDS_TO_END):
            if "@" not in self.shell("doveadm who"):
                return
            time.sleep(1)
        self.shell("doveadm kick '*@*' 2>&1")
        wait_until(f"{self.address} has no session", lambda: "@" not in self.shell("doveadm who"))

    def drop_caches(self) -> None:
        """The next session reads what the NFS server has."""
        self.shell("sync; echo 3 >/proc/sys/vm/drop_caches")

    def log_size(self) -> int:
        """A position for `log`."""
        return self._console.stat().st_size

    def log(self, since: int) -> str:
        """What Dovecot and the kernel have logged from this position on."""
        with self._console.open("rb") as console:
            console.seek(since)
            return console.read().decode(errors="replace")

    def flush_log(self) -> None:
        """Waits until `log` has all that was written to the slow serial line."""
        position = self.log_size()
        marker = f"marker {uuid.uuid4()}"
        self.shell(f"echo {marker} >/dev/ttyS0")
        wait_until(f"the log of {self.address} is complete", lambda: marker in self.log(position))
