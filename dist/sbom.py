#!/usr/bin/env python3
"""dist/sbom.py: prints the crates of homing and homing-loadgen as an SBOM in CycloneDX 1.5.

SOURCE_DATE_EPOCH is the time in the SBOM; without it there is none.
"""

import dataclasses
import json
import os
import re
import sys
import time
import urllib.parse
import uuid

from cargo import CARGO, FEATURES, ROOT, compiler, metadata, output

CRATES_IO = "registry+https://github.com/rust-lang/crates.io-index"
# Name and version.
Id = tuple[str, str]


@dataclasses.dataclass
class Crate:
    """A crate that the build compiles. It is not linked if only build scripts and procedural macros use it."""

    name: str
    version: str
    is_root: bool
    is_linked: bool
    needs: list[Id]
    licence: str | None
    # Of its archive at crates.io. Homing's own crates have none.
    sha256: str | None


def tree(edges: str) -> dict[Id, set[Id]]:
    """Each crate with its dependencies, the program first.

    By `cargo tree`: `cargo metadata` also has what only the features of tests and of other programs need.
    """
    options = ["--locked", "--package=homing", f"--edges={edges}", "--prefix=depth", "--format= {p}", "--color=never"]
    needs: dict[Id, set[Id]] = {}
    above: list[Id] = []
    for line in output(*CARGO, "tree", FEATURES, *options).splitlines():
        depth, name, version = line.split()[:3]
        crate = name, version.removeprefix("v")
        needs.setdefault(crate, set())
        del above[int(depth) :]
        if above:
            needs[above[-1]].add(crate)
        above.append(crate)
    return needs


def crates() -> dict[Id, Crate]:
    """All crates of the program, sorted."""
    built, linked = tree("normal,build"), tree("normal,no-proc-macro")
    packages = {(each["name"], each["version"]): each for each in json.loads(metadata())["packages"]}
    entry = r'name = "(.*)"\nversion = "(.*)"\nsource = ".*"\nchecksum = "(.*)"'
    sums = {(name, version): sha256 for name, version, sha256 in re.findall(entry, (ROOT / "Cargo.lock").read_text())}
    found = {}
    for crate in sorted(built):
        source, licence = packages[crate]["source"], packages[crate]["license"]
        if source not in (None, CRATES_IO):
            sys.exit(f"dist/sbom.py: {crate[0]} is from {source}: only crates.io and paths are supported")
        found[crate] = Crate(
            *crate,
            is_root=crate == next(iter(built)),
            is_linked=crate in linked,
            needs=sorted(built[crate]),
            # Old crates write a slash, which SPDX does not know.
            licence=licence and re.sub(" */ *", " OR ", licence),
            sha256=sums[crate] if source else None,
        )
    return found


def component(crate: Crate) -> dict[str, object]:
    """Homing's own crates have no package URL: it would name a stranger's crate at crates.io."""
    fields: dict[str, object] = {
        "type": "application" if crate.is_root else "library",
        "bom-ref": f"{crate.name}@{crate.version}",
        "name": crate.name,
        "version": crate.version,
        "scope": "required" if crate.is_linked else "excluded",
    }
    if crate.licence:
        fields["licenses"] = [{"expression": crate.licence}]
    if crate.sha256:
        fields["purl"] = f"pkg:cargo/{crate.name}@{urllib.parse.quote(crate.version)}"
        fields["hashes"] = [{"alg": "SHA-256", "content": crate.sha256}]
    return fields


def cyclonedx(listed: dict[Id, Crate]) -> str:
    """The SBOM. Its serial number is a hash of the rest. The version of rustc is also that of the standard library."""
    about: dict[str, object] = {
        "component": next(component(crate) for crate in listed.values() if crate.is_root),
        "tools": {"components": [{"type": "application", "name": "rustc", "version": compiler()["release"]}]},
    }
    if epoch := os.environ.get("SOURCE_DATE_EPOCH"):
        about["timestamp"] = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(int(epoch)))
    content = {
        "metadata": about,
        "components": [component(crate) for crate in listed.values() if not crate.is_root],
        "dependencies": [
            {"ref": "@".join(ref), "dependsOn": ["@".join(each) for each in crate.needs]}
            for ref, crate in listed.items()
        ],
    }
    serial = uuid.uuid5(uuid.NAMESPACE_OID, json.dumps(content)).urn
    head = {"bomFormat": "CycloneDX", "specVersion": "1.5", "serialNumber": serial, "version": 1}
    return json.dumps({**head, **content}, indent=2)


if __name__ == "__main__":
    print(cyclonedx(crates()))
