"""A guest's system: a kernel of Debian, BusyBox, and the programs that are tested."""

import lzma
import subprocess
from dataclasses import dataclass
from pathlib import Path

from parts.qemu import add_accounts, add_host_libraries, copy, pack

# Where setup.sh unpacks Debian's packages.
UNPACKED = Path("/var/cache/homing/guests")
# virtio_pci and virtio_net, with what they depend on in any of the kernels.
MODULES = ["virtio", "virtio_ring", "virtio_pci*", "virtio_net", "net_failover", "failover", "dimlib"]
USERS = {"root": 0, "nobody": 65534}


@dataclass(frozen=True)
class System:
    """A release of Debian for an architecture."""

    release: str
    architecture: str = "amd64"

    def __str__(self) -> str:
        return f"{self.release}-{self.architecture}"

    def files(self, pattern: str) -> list[Path]:
        """Newer releases have /bin and /lib below /usr."""
        return [path for top in ("", "usr/") for path in (UNPACKED / str(self)).glob(top + pattern)]

    def kernel(self) -> Path:
        return self.files("boot/vmlinuz-*")[0]


def add_modules(root: Path, system: System) -> None:
    directory = root / "lib/modules" / system.kernel().name.removeprefix("vmlinuz-")
    directory.mkdir(parents=True)
    for name in MODULES:
        for module in system.files(f"lib/modules/*/kernel/**/{name}.ko*"):
            code = module.read_bytes()
            (directory / module.name.removesuffix(".xz")).write_bytes(
                lzma.decompress(code) if module.suffix == ".xz" else code)


def add_libraries(root: Path, system: System, programs: list[Path]) -> None:
    """Programs for amd64 were linked with this machine's libraries, and the others with those of the system."""
    if system.architecture == "amd64":
        add_host_libraries(root, programs)
    else:
        for library in system.files("lib/*-linux-gnu/*.so.*"):
            copy(library, root / "lib" / library.name)


def build(system: System, programs: list[Path], directory: Path) -> Path:
    """Writes the initramfs into this directory. The programs are in its /bin."""
    root = directory / "root"
    for name in ("bin", "dev", "etc", "proc", "run", "sys", "tmp", "var/tmp"):
        (root / name).mkdir(parents=True)
    for program in [*system.files("bin/busybox"), *programs]:
        copy(program, root / "bin" / program.name)
    (root / "bin/sh").symlink_to("busybox")
    add_modules(root, system)
    add_libraries(root, system, programs)
    add_accounts(root, USERS)
    subprocess.run(["chmod", "-R", "a+rX", root], check=True)
    (busybox,) = System("bookworm").files("bin/busybox")
    return pack(root, Path(__file__).with_name("init.sh"), busybox)
