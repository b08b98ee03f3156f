#!/usr/bin/env python3
"""Prints nextest's filter for the tests that `make test` runs, by tests/selection.txt.

Standard input is what the test program `integration` prints for `--list`. A line of the selection that fits no test is
an error: the test that covers a rule must not vanish unnoticed.
"""

import pathlib
import re
import sys

ROOT = pathlib.Path(__file__).resolve().parent.parent
SELECTION = "tests/selection.txt"


def regex(pattern: str) -> str:
    """The regular expression for a name in which * stands for any text."""
    return ".*".join(re.escape(part) for part in pattern.split("*"))


def count(pattern: str, tests: list[str]) -> int:
    expression = re.compile(regex(pattern))
    return sum(1 for test in tests if expression.fullmatch(test))


def defines(file: pathlib.Path, function: str) -> bool:
    return file.is_file() and f"fn {function}(" in file.read_text(encoding="utf-8")


def any_of(patterns: list[str]) -> str:
    """nextest's filter for the tests that fit one of the patterns."""
    return f"test(/^({'|'.join(map(regex, patterns))})$/)"


def main() -> None:
    tests = re.findall(r"^(\S+): test$", sys.stdin.read(), re.MULTILINE)
    if not tests:
        sys.exit(f"{sys.argv[0]}: standard input lists no test: did the build fail?")
    left_out = []
    staying = []
    faults = []
    for number, line in enumerate((ROOT / SELECTION).read_text(encoding="utf-8").splitlines(), start=1):
        place = f"{SELECTION}:{number}"
        match line.partition("#")[0].split():
            case []:
                pass
            case ["-", pattern]:
                left_out.append(pattern)
                if count(pattern, tests) == 0:
                    faults.append(f"{place}: no test fits {pattern}: correct the name, or delete the line")
            case ["+", pattern]:
                staying.append(pattern)
                if (found := count(pattern, tests)) != 1:
                    faults.append(f"{place}: {found} tests fit {pattern}: name the one that covers the rule")
            case ["+", file, function]:
                if not defines(ROOT / file, function):
                    faults.append(f"{place}: {file} has no {function}: name the test that covers the rule")
            case _:
                faults.append(f"{place}: expected `- NAME`, `+ NAME` or `+ FILE FUNCTION`")
    if faults:
        sys.exit("\n".join(faults))
    print(f"(not {any_of(left_out)} or {any_of(staying)})")


if __name__ == "__main__":
    main()
