#!/usr/bin/env python3
"""Part of `make lint`: clippy on the fuzz targets.

The fuzz targets are a workspace of their own, so `cargo clippy` would check all of Homing a second time for them. This
script gives them the libraries that are checked already. Standard input names those, in cargo's JSON messages.
"""

import json
import pathlib
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Iterable, Sequence

FUZZ = pathlib.Path(__file__).resolve().parent.parent / "fuzz"
MANIFEST = tomllib.loads((FUZZ / "Cargo.toml").read_text(encoding="utf-8"))


def checked_libraries(messages: Iterable[str]) -> dict[str, pathlib.Path]:
    """The metadata file of each library, by its crate name. Copies for build scripts and macros are left out."""
    libraries = {}
    for message in messages:
        match json.loads(message):
            case {"target": {"name": name, "kind": ["lib"]}, "profile": {"test": False}, "filenames": [file]}:
                libraries[name] = pathlib.Path(file)
    return libraries


def dependency_options(messages: Sequence[str]) -> list[str]:
    """The compiler's options for the dependencies that the fuzz targets' manifest names, and for theirs."""
    libraries = checked_libraries(messages)
    names = [name.replace("-", "_") for name in MANIFEST["dependencies"]]
    if missing := [name for name in names if name not in libraries]:
        sys.exit(f"{sys.argv[0]}: cargo has not checked {', '.join(missing)}: see `lint` in the Makefile")
    # Cargo gives each crate a directory of its own.
    files = (file for message in messages for file in json.loads(message).get("filenames", []))
    directories = {f"-Ldependency={pathlib.Path(file).parent}" for file in files}
    return [*directories, *(f"--extern={name}={libraries[name]}" for name in names)]


def is_clean(kind: str, target: dict[str, str], options: list[str]) -> bool:
    crate = [f"--crate-type={kind}", f"--crate-name={target['name']}", f"--edition={MANIFEST['package']['edition']}"]
    command = ["clippy-driver", target["path"], *crate, "--emit=metadata", "--deny=warnings", *options]
    return subprocess.run(command, cwd=FUZZ, check=False).returncode == 0


def main() -> None:
    options = dependency_options(list(sys.stdin))
    shared = MANIFEST["lib"]
    with tempfile.TemporaryDirectory() as directory:
        options.append(f"--out-dir={directory}")
        if not is_clean("lib", shared, options):
            sys.exit(f"failed: {shared['name']}")
        options.append(f"--extern={shared['name']}={directory}/lib{shared['name']}.rmeta")
        if failed := [target["name"] for target in MANIFEST["bin"] if not is_clean("bin", target, options)]:
            sys.exit(f"failed: {', '.join(failed)}")
    print(f"clippy: {len(MANIFEST['bin'])} fuzz targets")


if __name__ == "__main__":
    main()
