#!/usr/bin/env python3
"""Part of `make lint`: shellcheck on shell scripts, ruff on Python, and mypy on Python outside the tests.

Checks every script of the source tree that exempt.txt does not list. It needs no git. The linters must be in the PATH.
"""

import os
import pathlib
import re
import subprocess
import sys
from collections.abc import Iterator

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parent.parent
# A directory with one of these files belongs to cargo, to a cache or to a virtual environment.
FOREIGN = {"CACHEDIR.TAG", "pyvenv.cfg"}
SUFFIXES = {".sh": "shell", ".bash": "shell", ".py": "python"}
FIRST_LINES = {"shell": rb"#!.*\b(ba|da|k)?sh\b|# shellcheck shell=", "python": rb"#!.*\bpython"}


def files() -> Iterator[pathlib.Path]:
    """The regular files of the source tree, relative to its root, which is the working directory."""
    for directory, below, names in os.walk("."):
        if FOREIGN.intersection(names):
            below.clear()
            continue
        below[:] = sorted(set(below) - {".git", "target"})
        paths = (pathlib.Path(directory, name) for name in sorted(names))
        yield from (path for path in paths if path.is_file() and not path.is_symlink())


def language(path: pathlib.Path) -> str | None:
    """By the suffix, or else by the first line. None: no script."""
    if path.suffix in SUFFIXES:
        return SUFFIXES[path.suffix]
    with path.open("rb") as file:
        line = file.readline(200)
    return next((name for name, pattern in FIRST_LINES.items() if re.match(pattern, line)), None)


def main() -> None:
    os.chdir(ROOT)
    lines = (HERE / "exempt.txt").read_text().splitlines()
    exempt = {pathlib.Path(line) for line in lines if line and not line.startswith("#")}
    if gone := sorted(str(path) for path in exempt if not path.exists()):
        sys.exit(f"tests/lint/exempt.txt lists files that do not exist; remove these lines: {' '.join(gone)}")
    scripts = {path: language(path) for path in files() if path not in exempt}
    shell = [path for path, name in scripts.items() if name == "shell"]
    python = [path for path, name in scripts.items() if name == "python"]
    checks = [
        (["shellcheck"], shell),
        (["ruff", "check", "--quiet", "--config", "tests/lint/ruff.toml"], python),
        (["mypy", "--config-file", "tests/lint/mypy.ini"], [path for path in python if "tests" not in path.parts]),
    ]
    failed = []
    for command, paths in checks:
        print(f"{command[0]}: {len(paths)} scripts", flush=True)
        if paths and subprocess.run([*command, *paths], check=False).returncode != 0:
            failed.append(command[0])
    if failed:
        sys.exit(f"failed: {', '.join(failed)}")


if __name__ == "__main__":
    main()
