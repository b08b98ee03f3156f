"""An emulated machine with a kernel of its own, and a root shell for the host.

Its network is one cable to the host. Call `isolate` first, so that this cable is in a network namespace.
"""

import os
import socket
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Self

import initramfs
from initramfs import UNPACKED, System
from parts import namespaces, qemu
from parts.ports import accepts
from parts.waiting import Wait

HOST, GUEST = "10.9.0.1", "10.9.0.2"
NETWORK = "10.9.0.0/24"
TAP = "guest"
SHELL_PORT = 2323
# Seconds. An emulator on a busy machine is some hundred times slower than its host.
PATIENCE = 600.0
EMULATOR = UNPACKED / "emulator"
LIBRARIES = EMULATOR / "usr/lib/x86_64-linux-gnu"
ENVIRONMENT = {
    "LD_LIBRARY_PATH": f"{LIBRARIES}:{EMULATOR}/lib/x86_64-linux-gnu",
    "QEMU_MODULE_DIR": f"{LIBRARIES}/qemu",
}
# Some virtual machines have a /dev/kvm without the CPU's support. A stock kernel hangs there, before its first line.
KVM = "-accel kvm" if {"vmx", "svm"} & set(Path("/proc/cpuinfo").read_text().split()) else ""
# The emulator with its options, and the console.
MACHINES = {
    "amd64": (f"qemu-system-x86_64 {KVM} -cpu max", "ttyS0"),
    "arm64": ("qemu-system-aarch64 -machine virt -cpu neoverse-n1", "ttyAMA0"),
}
# Without tsc=reliable the kernel reads its time from an emulated HPET, which is slow.
KERNEL_OPTIONS = f"tsc=reliable ADDRESS={GUEST} SHELL_PORT={SHELL_PORT}"


class GuestError(Exception):
    """A command in the guest has failed, or something did not happen in time."""


wait_until = Wait(PATIENCE, 0.5, GuestError).until


def isolate() -> None:
    """Runs this script once more in namespaces of its own, with the cable. All that it starts ends with it."""
    namespaces.enter()
    for command in ("link set lo up", f"tuntap add {TAP} mode tap", f"address add {HOST}/24 dev {TAP}",
                    f"link set {TAP} up"):
        namespaces.ip(*command.split())


@dataclass(frozen=True)
class Machine:
    """What a guest has."""

    system: System
    cpus: int = 2
    megabytes: int = 1024

    def accelerator(self) -> str:
        """How qemu emulates the CPUs without KVM: in one thread, if the host has fewer.

        A thread that is preempted while the kernel patches its own code can keep a stale translation. The boot then
        ends in "Oops: int3".
        """
        return "tcg,thread=single" if self.cpus > len(os.sched_getaffinity(0)) else "tcg"


class Guest:
    """Boots in `with`, and is switched off at its end. Only one may run at a time."""

    def __init__(self, machine: Machine, programs: list[Path], directory: Path) -> None:
        if not (UNPACKED / str(machine.system) / "complete").exists():
            sys.exit(f"{machine.system} is missing: run tests/lab/guests/setup.sh {machine.system}")
        self.console = directory / "console"
        emulator, console = MACHINES[machine.system.architecture]
        archive = initramfs.build(machine.system, programs, directory)
        self._command = [
            *f"{EMULATOR}/usr/bin/{emulator}".split(),
            *qemu.boot_options(EMULATOR, machine.system.kernel(), archive, f"console={console} {KERNEL_OPTIONS}"),
            *("-accel", machine.accelerator(), "-smp", str(machine.cpus), "-m", str(machine.megabytes)),
            *("-serial", "stdio", "-netdev", f"tap,id=host,ifname={TAP},script=no,downscript=no"),
            *("-device", "virtio-net-pci,netdev=host,romfile="),
        ]

    def __enter__(self) -> Self:
        with self.console.open("w") as console:
            self._qemu = subprocess.Popen(self._command, env=ENVIRONMENT, stdin=subprocess.DEVNULL, stdout=console,
                                          stderr=console)
        try:
            wait_until("the guest has booted", lambda: self._qemu.poll() is not None or accepts(GUEST, SHELL_PORT))
        except GuestError as error:
            self.__exit__()
            raise GuestError(f"{error}. Its console:\n{self.console.read_text()[-2000:]}") from None
        if self._qemu.poll() is not None:
            raise GuestError(f"the guest went off during its boot:\n{self.console.read_text()[-2000:]}")
        return self

    def __exit__(self, *_: object) -> None:
        self._qemu.kill()
        self._qemu.wait()

    def connect(self, command: str, patience: float = PATIENCE) -> socket.socket:
        """Starts a shell command whose standard input and output are the returned socket."""
        connection = socket.create_connection((GUEST, SHELL_PORT), patience)
        connection.sendall(f"{{ {command}\n}} 2>&1; exit\n".encode())
        return connection

    def run(self, command: str, patience: float = PATIENCE) -> str:
        """The output of a shell command. Raises GuestError if it fails."""
        with self.connect(f'(set -e; {command}\n) </dev/null; printf "\\n%s" $?', patience) as connection:
            output, _, status = connection.makefile(errors="replace").read().rpartition("\n")
        if status != "0":
            raise GuestError(f"{command}: exit status {status}\n{output}")
        return output

    def write(self, path: str, text: str) -> None:
        self.run(f"cat >{path} <<'END OF FILE'\n{text}\nEND OF FILE")
