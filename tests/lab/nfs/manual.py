"""The settings that the guides on NFS and on shared folders recommend. The test runs with these."""

import re

from page_blocks import block


def value(settings: str, name: str) -> str:
    """The value of a line `name = value`, without its quotes."""
    line = re.search(rf'^{name} = "?([^"\n]+)', settings, re.MULTILINE)
    if line is None:
        raise LookupError(f"docs/guides/nfs.md must set {name}")
    return line[1]


FSTAB = block("docs/guides/nfs.md", "fstab", "nfs")
HOMING = block("docs/guides/nfs.md", "toml", "backends =")
HOMING_FENCE = block("docs/guides/nfs.md", "toml", "health_fence_command")
SHARING_DOVECOT = block("docs/guides/shared-folders.md", "dovecot-2.3", "imapc")
SHARING_HOMING = block("docs/guides/shared-folders.md", "toml", "login_plain_networks")

NFS_SERVER = FSTAB.partition(":")[0]
BACKENDS = value(HOMING, "backends").split()
PROXIES = value(HOMING, "proxies").split()
# The same site without any safety setting.
HOMING_DEFAULTS = f'backends = "{value(HOMING, "backends")}"\nproxies = "{value(HOMING, "proxies")}"\n'
