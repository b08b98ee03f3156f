"""Namespaces for a test site, and bounded waits in them.

The site has only a loopback interface and its own /run. All its processes and files end with the program.

    HOMING               the program; without it target/debug/homing
    HOMING_DOVECOT_24    the root of a system with Dovecot 2.4; without it the one of tests/setup.sh
"""

import os
import shutil
import socket
import sys
from pathlib import Path

from parts.namespaces import ip, mount
from parts.waiting import Void, Wait

REPOSITORY = Path(__file__).resolve().parents[3]
ROOT_24 = Path(os.environ.get("HOMING_DOVECOT_24", "/var/cache/homing/trixie"))
# Dovecot 2.4 sees this directory, and all mounts below it, at the same path.
SITE = Path("/run/site")
# A copy of Homing that an account without root can reach.
PROGRAM = SITE / "homing"
# The owner of all mail, and Homing's account.
NOBODY = 65534
# Seconds.
PATIENCE = 60.0
POLL_INTERVAL = 0.05
# This variable is set for the run inside the namespaces.
INSIDE = "HOMING_LAB_IS_ISOLATED"

wait_until = Wait(PATIENCE, POLL_INTERVAL, Void).until


def enter(*, needs_homing: bool = True) -> None:
    """Starts this program again in new namespaces, and returns only there. Call it first."""
    if INSIDE not in os.environ:
        if os.geteuid() != 0 or not (ROOT_24 / "usr/sbin/dovecot").exists():
            sys.exit("this test needs root, and what tests/setup.sh installs")
        unshare = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
        # As process 1, the shell collects the children of stopped servers.
        shell = ["sh", "-c", '"$@"; exit $?', "sh"]
        os.execvpe("unshare", [*unshare, *shell, sys.executable, "-B", "-u", *sys.argv], {**os.environ, INSIDE: "1"})
    ip("link", "set", "lo", "up")
    mount("-t", "tmpfs", "-o", "mode=755", "tmpfs", "/run")
    mount("--make-shared", "/run")
    mount("--bind", "/run", ROOT_24 / "run")
    mount("--rbind", "/dev", ROOT_24 / "dev")
    mount("-t", "proc", "proc", ROOT_24 / "proc")
    mount("-t", "tmpfs", "tmpfs", ROOT_24 / "tmp")
    SITE.mkdir()
    if needs_homing:
        shutil.copyfile(os.environ.get("HOMING", REPOSITORY / "target/debug/homing"), PROGRAM)
        PROGRAM.chmod(0o755)


def make_directory(path: Path) -> Path:
    """Creates a directory that belongs to NOBODY."""
    path.mkdir(parents=True, exist_ok=True)
    os.chown(path, NOBODY, NOBODY)
    return path


def is_listening(address: str, port: int) -> bool:
    with socket.socket() as probe:
        probe.settimeout(PATIENCE)
        return probe.connect_ex((address, port)) == 0
