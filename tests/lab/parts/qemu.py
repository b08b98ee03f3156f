"""An emulated machine: the root file system that it boots, and qemu's command line."""

import re
import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path

# Without no_timer_check a busy host fails the boot.
# Without norandmaps each new process has its libraries elsewhere, and qemu translates their code again.
KERNEL_OPTIONS = "quiet panic=-1 no_timer_check mitigations=off norandmaps"


def copy(source: Path, target: Path) -> None:
    """Copies a file with its mode, and makes the directories above it."""
    target.parent.mkdir(parents=True, exist_ok=True)
    shutil.copy(source, target)


def add_host_libraries(root: Path, programs: Sequence[Path], *, has_scripts: bool = False) -> None:
    """Copies this machine's libraries. ldd fails for a script, and still lists the libraries of the others."""
    listed = subprocess.run(["ldd", *programs], capture_output=True, text=True, check=not has_scripts).stdout
    for library in set(re.findall(r"/(\S+) \(0x", listed)):
        copy(Path("/", library), root / library)


def add_accounts(root: Path, ids: dict[str, int]) -> None:
    """A user and a group for each name."""
    (root / "etc/passwd").write_text("".join(f"{name}:x:{uid}:{uid}::/:/bin/sh\n" for name, uid in ids.items()))
    (root / "etc/group").write_text("".join(f"{name}:x:{gid}:\n" for name, gid in ids.items()))


def pack(root: Path, init: Path, busybox: Path) -> Path:
    """Replaces `root` by an initramfs beside it, whose first process is the script `init`."""
    copy(init, root / "init")
    (root / "init").chmod(0o755)
    names = "".join(f"{path.relative_to(root)}\n" for path in sorted(root.rglob("*")))
    archive = root.with_name("initramfs")
    with archive.open("wb") as output:
        cpio = [str(busybox), "cpio", "-o", "-H", "newc"]
        subprocess.run(cpio, input=names.encode(), stdout=output, stderr=subprocess.DEVNULL, cwd=root, check=True)
    shutil.rmtree(root)
    return archive


def boot_options(unpacked: Path, kernel: Path, initramfs: Path, kernel_options: str) -> list[str]:
    """For a machine without devices. Debian's packages of qemu are below `unpacked`."""
    return [
        *("-nodefaults", "-display", "none", "-no-reboot"),
        *("-L", f"{unpacked}/usr/share/qemu", "-L", f"{unpacked}/usr/share/seabios"),
        *("-kernel", str(kernel), "-initrd", str(initramfs), "-append", f"{KERNEL_OPTIONS} {kernel_options}"),
    ]
