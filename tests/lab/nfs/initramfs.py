"""The backends' system: Debian's kernel, BusyBox, and this machine's Dovecot with the settings of the manual."""

import subprocess
from dataclasses import dataclass
from pathlib import Path

import manual
from host import UNPACKED
from parts.qemu import add_accounts, add_host_libraries, copy, pack

HERE = Path(__file__).resolve().parent
BUSYBOX = UNPACKED / "bin/busybox"
DOVECOT_PROGRAMS = [Path("/usr/sbin/dovecot"), Path("/usr/bin/doveconf"), Path("/usr/bin/doveadm")]
DOVECOT_DIRECTORY = Path("/usr/lib/dovecot")
# virtio_pci, virtio_net, nfsv3 and nfsv4, with what they depend on.
KERNEL_MODULES = [
    "drivers/virtio/*.ko",
    "drivers/net/virtio_net.ko",
    "drivers/net/net_failover.ko",
    "net/core/failover.ko",
    "net/sunrpc/sunrpc.ko",
    "net/dns_resolver/*.ko",
    "fs/nfs/*.ko",
    "fs/nfs_common/*.ko",
    "fs/lockd/*.ko",
    "fs/fscache/*.ko",
    "fs/netfs/*.ko",
]
USERS = {"root": 0, "dovecot": 110, "dovenull": 111}


@dataclass(frozen=True)
class Image:
    """What qemu boots."""

    kernel: Path
    initramfs: Path


def add_busybox(root: Path) -> None:
    copy(BUSYBOX, root / "bin/busybox")
    for applet in subprocess.check_output([BUSYBOX, "--list"], text=True).split():
        if applet != "busybox":
            (root / "bin" / applet).symlink_to("busybox")


def add_modules(root: Path, version: str) -> None:
    for pattern in KERNEL_MODULES:
        for module in UNPACKED.glob(f"lib/modules/{version}/kernel/{pattern}"):
            copy(module, root / module.relative_to(UNPACKED))
    subprocess.run([BUSYBOX, "depmod", "-b", root, version], check=True)


def add_dovecot(root: Path, settings: str) -> None:
    files = DOVECOT_PROGRAMS + [path for path in DOVECOT_DIRECTORY.rglob("*") if path.is_file()]
    add_host_libraries(root, files, has_scripts=True)
    for path in files:
        copy(path, root / path.relative_to("/"))
    (root / "etc/dovecot/dovecot.conf").write_text(settings + (HERE / "dovecot.conf").read_text())
    # The recipe's userdb is only an example, and dovecot.conf has its field.
    sharing = manual.SHARING_DOVECOT.partition("userdb {")[0].replace("/srv/mail/", "/srv/nfs4/")
    (root / "etc/dovecot/sharing.conf").write_text(sharing)
    add_accounts(root, USERS)


def build(directory: Path, settings: str) -> Image:
    """Writes the initramfs into this directory. `settings`: the start of Dovecot's configuration."""
    (kernel,) = UNPACKED.glob("boot/vmlinuz-*")
    root = directory / "guest"
    for name in ("dev", "etc/dovecot", "proc", "run", "sys", "tmp", "var/lib/dovecot"):
        (root / name).mkdir(parents=True)
    (root / "var/run").symlink_to("/run")
    add_busybox(root)
    add_modules(root, kernel.name.removeprefix("vmlinuz-"))
    add_dovecot(root, settings)
    (root / "etc/fstab").write_text(manual.FSTAB)
    return Image(kernel, pack(root, HERE / "init.sh", BUSYBOX))
