"""The images of the test, made without a registry or an engine. All begin with the Debian 13 of tests/setup.sh."""

import hashlib
import io
import json
import platform
import subprocess
import tarfile
from dataclasses import dataclass
from pathlib import Path

import manual

DEBIAN = Path("/var/cache/homing/trixie")
# The accounts that dist/oci/Containerfile and dist/compose/dovecot.Containerfile make.
HOMING_ID = 998
VMAIL_ID = 5000
RELEASED_VERSION = "1.4.0"
ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}


@dataclass(frozen=True)
class Programs:
    """The programs that the images add to Debian's."""

    homing: Path
    # For the image that the released chart names.
    released: Path
    # For the fence command.
    kubectl: Path


def add_file(archive: tarfile.TarFile, name: str, content: bytes, mode: int = 0o644) -> None:
    entry = tarfile.TarInfo(name)
    entry.size = len(content)
    entry.mode = mode
    archive.addfile(entry, io.BytesIO(content))


def debian_layer() -> bytes:
    """Without devices, which nobody may create in a user namespace, and without what no program reads."""
    unused = ["./dev/*", "./usr/share/doc", "./usr/share/locale", "./usr/share/man", "./var/cache", "./var/lib/dpkg"]
    command = ["tar", "-c", "--one-file-system", "-C", str(DEBIAN), *(f"--exclude={path}" for path in unused), "."]
    return subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout


def account_layer(name: str, number: int, home: str, programs: dict[str, bytes]) -> bytes:
    """An account with its directory, and programs by their paths."""
    layer = io.BytesIO()
    with tarfile.open(fileobj=layer, mode="w") as archive:
        lines = {"etc/passwd": f"{name}:x:{number}:{number}::/:/bin/false\n", "etc/group": f"{name}:x:{number}:\n"}
        for path, line in lines.items():
            add_file(archive, path, (DEBIAN / path).read_bytes() + line.encode())
        directory = tarfile.TarInfo(home)
        directory.type = tarfile.DIRTYPE
        directory.mode = 0o755
        directory.uid = directory.gid = number
        archive.addfile(directory)
        for path, program in programs.items():
            add_file(archive, path, program, 0o755)
    return layer.getvalue()


class Images:
    """An archive as `docker save` writes it."""

    def __init__(self, archive: tarfile.TarFile) -> None:
        self._archive = archive
        self._manifest: list[dict[str, object]] = []
        self._debian = self._add_blob(debian_layer())

    def add(self, names: list[str], layers: list[bytes], settings: dict[str, list[str]]) -> None:
        """An image with these layers on top of Debian's."""
        digests = [self._debian, *map(self._add_blob, layers)]
        description = {
            "architecture": ARCHITECTURES[platform.machine()],
            "os": "linux",
            "config": settings | {"Env": ["PATH=/usr/sbin:/usr/bin", *settings.get("Env", [])]},
            "rootfs": {"type": "layers", "diff_ids": [f"sha256:{digest}" for digest in digests]},
        }
        config = self._add_blob(json.dumps(description).encode())
        self._manifest.append({"Config": config, "RepoTags": names, "Layers": digests})

    def finish(self) -> None:
        add_file(self._archive, "manifest.json", json.dumps(self._manifest).encode())

    def _add_blob(self, content: bytes) -> str:
        digest = hashlib.sha256(content).hexdigest()
        add_file(self._archive, digest, content)
        return digest


def homing_layer(name: str, program: Path) -> bytes:
    return account_layer("homing", HOMING_ID, "var/lib/homing", {f"usr/bin/{name}": program.read_bytes()})


def write(path: Path, programs: Programs) -> None:
    """Homing's image has the program's own version, so the chart finds it only if its appVersion is the same."""
    version = subprocess.check_output([programs.homing, "--version"], text=True).split()[1]
    repository, _ = manual.IMAGE.split(":")
    present = [homing_layer("homing", programs.homing), homing_layer("kubectl", programs.kubectl)]
    as_containerfile = {"Entrypoint": ["/usr/bin/homing"], "Cmd": ["run"], "Env": ["STATE_DIRECTORY=/var/lib/homing"]}
    with tarfile.open(path, "w") as archive:
        images = Images(archive)
        images.add(["pause:test"], [], {"Entrypoint": ["sleep", "infinity"]})
        images.add([f"{repository}:{version}", "homing:latest"], present, as_containerfile)
        images.add([f"{repository}:{RELEASED_VERSION}"], [homing_layer("homing", programs.released)], as_containerfile)
        images.add(["dovecot:test"], [account_layer("vmail", VMAIL_ID, "srv/mail", {})], {"Cmd": ["dovecot", "-F"]})
        images.finish()
