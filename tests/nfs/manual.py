"""The settings that docs/nfs.md recommends. The test runs with these, so the manual cannot drift from its proof."""

import re
from pathlib import Path

PAGE = Path(__file__).resolve().parents[2] / "docs/nfs.md"


def block(language: str, keyword: str) -> str:
    """The one code block of this language that contains the keyword."""
    pattern = rf"^```{re.escape(language)}\n(.*?)^```$"
    blocks: list[str] = re.findall(pattern, PAGE.read_text(), re.MULTILINE | re.DOTALL)
    found = [text for text in blocks if keyword in text]
    if len(found) != 1:
        raise LookupError(f"{PAGE} must have one block of {language} with {keyword}, and has {len(found)}")
    return found[0]


def value(settings: str, name: str) -> str:
    """The value of a line `name = value`, without its quotes."""
    line = re.search(rf'^{name} = "?([^"\n]+)', settings, re.MULTILINE)
    if line is None:
        raise LookupError(f"{PAGE} must set {name}")
    return line[1]


FSTAB = block("fstab", "nfs")
DOVECOT = block("dovecot-2.3", "mmap_disable")
HOMING = block("toml", "director_mail_servers")
HOMING_FENCE = block("toml", "health_fence_command")

NFS_SERVER = FSTAB.partition(":")[0]
BACKENDS = value(HOMING, "director_mail_servers").split()
PROXIES = value(HOMING, "director_servers").split()
