"""A test's own processes, mounts and network."""

import os
import subprocess
import sys
from pathlib import Path

# This variable is set for the run inside the namespaces.
INSIDE = "HOMING_LAB_INSIDE"


def enter() -> None:
    """Starts this program again as process 1 of new namespaces, and returns only there. All ends with it."""
    if os.geteuid() != 0:
        sys.exit(f"{sys.argv[0]} needs root, for its namespaces")
    if INSIDE not in os.environ or os.getpid() != 1:
        unshare = ["unshare", "--net", "--mount", "--pid", "--fork", "--mount-proc", "--kill-child"]
        os.execvpe(unshare[0], [*unshare, sys.executable, *sys.argv], {**os.environ, INSIDE: "1"})


def ip(*arguments: str) -> None:
    subprocess.run(["ip", *arguments], check=True)


def mount(*arguments: str | Path) -> None:
    subprocess.run(["mount", *arguments], check=True)
