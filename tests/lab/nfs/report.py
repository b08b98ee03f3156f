"""The result as text: a table in Markdown, and the reasons of failures."""

from collections.abc import Sequence
from dataclasses import astuple

from cases import CONTROL, TIMEOUTS, Outcome

HEADINGS = [
    "case",
    "events",
    "mailbox",
    "mails",
    "missing",
    "hidden",
    "UIDs changed",
    "resurrected",
    "log errors",
    "result",
]
# Of Dovecot's errors for one mailbox. The first ones name the cause, and the kept logs have all.
SHOWN_LOG_LINES = 3


def rows(outcome: Outcome) -> list[list[str]]:
    """One for each mailbox."""
    found = []
    for verdict in outcome.verdicts:
        result = "damaged" if outcome.is_damaged(verdict) else "void" if outcome.void else "intact"
        mailbox = f"{verdict.storage.mount} {verdict.storage.format}"
        cells = [outcome.name, outcome.events, mailbox, verdict.acknowledged, *astuple(verdict.damage), result]
        found.append([str(cell) for cell in cells])
    return found


def table(outcomes: Sequence[Outcome]) -> str:
    """All mailboxes of all cases."""
    body = [row for outcome in outcomes for row in rows(outcome)]
    widths = [max(map(len, column)) for column in zip(HEADINGS, *body, strict=True)]
    rule = ["-" * width for width in widths]
    lines = []
    for row in [HEADINGS, rule, *body]:
        cells = [cell.ljust(width) for cell, width in zip(row, widths, strict=True)]
        lines.append(f"| {' | '.join(cells)} |")
    return "\n".join(lines)


def summary(outcome: Outcome) -> str:
    """Whether a case has passed, and if not, why."""
    if outcome.has_passed():
        return "passed"
    if outcome.name == CONTROL:
        return "FAILED: a mailbox shows no corruption, so this load proves nothing about its kind of storage"
    if outcome.name == TIMEOUTS and outcome.void is None:
        return "FAILED: no mailbox shows corruption, so this cut proves nothing about the default settings"
    lines = [f"FAILED as void: {outcome.void}" if outcome.void else "FAILED: a mailbox is damaged"]
    for verdict in outcome.verdicts:
        lines += verdict.log_errors[:SHOWN_LOG_LINES]
    return "\n    ".join(lines)
