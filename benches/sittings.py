"""Says in benches/results.md what was measured, and where.

A sitting is the work of one day on one machine. A section names its program and its sitting, and the table
"Machines" describes each sitting once.
"""

import datetime
import pathlib
import re
import string
import subprocess

import figures

TABLE_HEAD = "| sitting | machine |\n|---|---|\n"
# By the folder in which cargo has built the program.
BUILDS = {"dist": "the packages' build", "release": "the release build"}
# As `origin` names a sitting, and as the last cell of a row does.
NAMED = re.compile(r"(?:sitting\s|, )(\d{4}-\d\d-\d\d[a-z]?)(?:\]| \|$)", re.MULTILINE)


def release(program: pathlib.Path) -> str:
    """The version and the commit of a program, such as `1.4.0 (0a1b2c3d)`."""
    said = subprocess.run([program, "--version"], capture_output=True, text=True, check=True).stdout
    return said.splitlines()[0].removeprefix("homing ")


def build(program: pathlib.Path) -> str:
    folders = [folder.name for folder in program.resolve().parents[:2]]
    return next((BUILDS[name] for name in folders if name in BUILDS), "an unknown build")


def machines(page: str) -> dict[str, str]:
    """The table of the page, by sitting."""
    rows = page.partition(TABLE_HEAD)[2].partition("\n\n")[0]
    return dict(re.findall(r"^\| (\S+) \| (.*) \|$", rows, re.MULTILINE))


def current(page: str) -> str:
    """The name of this sitting: the day, with a letter if another machine has that day."""
    day, machine, known = datetime.datetime.now(datetime.UTC).date().isoformat(), figures.machine(), machines(page)
    names = (day + letter for letter in ["", *string.ascii_lowercase[1:]])
    return next(name for name in names if known.get(name, machine) == machine)


def origin(page: str, program: pathlib.Path) -> str:
    """The sentence with which a section names what it has measured."""
    return f"Measured: {release(program)}, {build(program)}, in [the sitting {current(page)}](#machines)."


def with_machines(page: str) -> str:
    """The page with a row for each sitting that it names, and for no other."""
    known = machines(page) | {current(page): figures.machine()}
    head, _, rest = page.partition(TABLE_HEAD)
    rest = rest.partition("\n\n")[2]
    rows = "".join(f"| {name} | {known[name]} |\n" for name in sorted(set(NAMED.findall(rest)), reverse=True))
    return f"{head}{TABLE_HEAD}{rows}\n{rest}"
