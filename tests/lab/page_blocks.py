"""The recipes of the manual, for the tests in Python (docs/testing.md)."""

import re
import textwrap
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]


def block(page: str, kind: str, keyword: str) -> str:
    """The one block of this kind that contains the keyword. Raises LookupError if there is none, or several."""
    text = (REPOSITORY / page).read_text(encoding="utf-8")
    # A block in a list is indented.
    blocks = re.findall(r"^ *```([^`\n]*)\n(.*?)^ *```$", text, re.MULTILINE | re.DOTALL)
    found = [textwrap.dedent(lines) for fence, lines in blocks if fence == kind and keyword in lines]
    if len(found) != 1:
        raise LookupError(f"{page} must have one block of {kind} with {keyword}, and has {len(found)}")
    return found[0]
