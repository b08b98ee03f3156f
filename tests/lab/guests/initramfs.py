"""A guest's system: a kernel of Debian, BusyBox, and the programs that are tested."""

import lzma
import re
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path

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


def copy(source: Path, target: Path) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    shutil.copy(source, target)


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
        listed = subprocess.run(["ldd", *programs], capture_output=True, text=True, check=True).stdout
        for library in set(re.findall(r"/(\S+) \(0x", listed)):
            copy(Path("/", library), root / library)
    else:
        for library in system.files("lib/*-linux-gnu/*.so.*"):
            copy(library, root / "lib" / library.name)


def build(system: System, programs: list[Path], directory: Path) -> Path:
    """Writes the initramfs into this directory. The programs are in its /bin."""
    root, archive = directory / "root", directory / "initramfs"
    for name in ("bin", "dev", "etc", "proc", "run", "sys", "tmp", "var/tmp"):
        (root / name).mkdir(parents=True)
    for program in [*system.files("bin/busybox"), *programs]:
        copy(program, root / "bin" / program.name)
    (root / "bin/sh").symlink_to("busybox")
    add_modules(root, system)
    add_libraries(root, system, programs)
    (root / "etc/passwd").write_text("".join(f"{name}:x:{uid}:{uid}::/:/bin/sh\n" for name, uid in USERS.items()))
    (root / "etc/group").write_text("".join(f"{name}:x:{gid}:\n" for name, gid in USERS.items()))
    copy(Path(__file__).with_name("init.sh"), root / "init")
    subprocess.run(["chmod", "-R", "a+rX", root], check=True)
    (root / "init").chmod(0o755)

    names = "".join(f"{path.relative_to(root)}\n" for path in sorted(root.rglob("*")))
    (busybox,) = System("bookworm").files("bin/busybox")
    with archive.open("wb") as output:
        subprocess.run([str(busybox), "cpio", "-o", "-H", "newc"], input=names.encode(), stdout=output,
                       stderr=subprocess.DEVNULL, cwd=root, check=True)
    shutil.rmtree(root)
    return archive
