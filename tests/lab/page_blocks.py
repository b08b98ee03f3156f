"""The recipes of the manual, for the tests in Python (docs/testing.md)."""

import re
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]


def block(page: str, kind: str, keyword: str) -> str:
    """The one block of this kind that contains the keyword. Raises LookupError if there is none, or several."""
    pattern = rf"^```{re.escape(kind)}\n(.*?)^```$"
    text = (REPOSITORY / page).read_text(encoding="utf-8")
    blocks: list[str] = re.findall(pattern, text, re.MULTILINE | re.DOTALL)
    found = [candidate for candidate in blocks if keyword in candidate]
    if len(found) != 1:
        raise LookupError(f"{page} must have one block of {kind} with {keyword}, and has {len(found)}")
    return found[0]
