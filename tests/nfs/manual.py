"""The settings that docs/nfs.md recommends. The test runs with these, so the manual cannot drift from its proof."""

import re
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parent.parent))

from page_blocks import block


def value(settings: str, name: str) -> str:
    """The value of a line `name = value`, without its quotes."""
    line = re.search(rf'^{name} = "?([^"\n]+)', settings, re.MULTILINE)
    if line is None:
        raise LookupError(f"docs/nfs.md must set {name}")
    return line[1]


FSTAB = block("docs/nfs.md", "fstab", "nfs")
DOVECOT = block("docs/nfs.md", "dovecot-2.3", "mmap_disable")
HOMING = block("docs/nfs.md", "toml", "backends =")
HOMING_FENCE = block("docs/nfs.md", "toml", "health_fence_command")

NFS_SERVER = FSTAB.partition(":")[0]
BACKENDS = value(HOMING, "backends").split()
PROXIES = value(HOMING, "proxies").split()
