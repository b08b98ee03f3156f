#!/usr/bin/env python3
"""sbom.py DIRECTORY|PACKAGE.deb: the SBOM and the programs of an unpacked package or image, as a scanner sees them.

Run it with the Python that tests/setup.sh makes in /var/cache/homing/cyclonedx.
"""

import json
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import tomllib
import zlib

from cyclonedx.schema import SchemaVersion
from cyclonedx.validation.json import JsonStrictValidator

SOURCE = pathlib.Path(__file__).resolve().parents[3]


def expect(holds, fault):
    if not holds:
        sys.exit(f"tests/lab/packages/sbom.py: {sys.argv[1]}: {fault}")


def list_in(program):
    """The packages in the section of `cargo auditable`."""
    with tempfile.TemporaryDirectory() as scratch:
        section = pathlib.Path(scratch, "section")
        subprocess.run(["objcopy", f"--dump-section=.dep-v0={section}", program, f"{scratch}/copy"], check=True)
        expect(section.exists(), "the program has no list of its dependencies")
        return json.loads(zlib.decompress(section.read_bytes()))["packages"]


def check_agreement(sbom, packages):
    """The program's list has every crate of the SBOM, and the same root. It may have more."""
    kinds = {(each["name"], each["version"]): each.get("kind", "runtime") for each in packages}
    components = [sbom["metadata"]["component"], *sbom["components"]]
    for each in components:
        kind = kinds.get((each["name"], each["version"]))
        allowed = ["runtime"] if each["scope"] == "required" else ["runtime", "build"]
        expect(kind in allowed, f"{each['bom-ref']} is {each['scope']} in the SBOM, and {kind} in the program")
    refs = {each["bom-ref"] for each in components}
    needed = {ref for each in sbom["dependencies"] for ref in each["dependsOn"]}
    expect(needed == refs - {components[0]["bom-ref"]}, f"the SBOM's graph and list differ in {needed ^ refs}")
    roots = [each["name"] for each in packages if each.get("root")]
    expect(roots == [components[0]["name"]] == ["homing"], f"the roots are {roots} and {components[0]['name']}")


def check_linked(sbom, code):
    """The messages of panics name source files, and so show which crates are in the program."""
    linked = {f"{each['name']}-{each['version']}" for each in sbom["components"] if each["scope"] == "required"}
    seen = {name.decode() for name in re.findall(rb"/crates/([\w-]+-\d+\.\d+\.\d+[\w.+-]*)/", code)}
    expect(any(name.startswith("rustls-") for name in seen), "the program names no file of rustls below /crates")
    expect(seen <= linked, f"linked, but not so in the SBOM: {sorted(seen - linked)}")
    scopes = {each["name"]: each["scope"] for each in sbom["components"]}
    known = {"homing-proxy": "required", "plotters": "required", "cc": "excluded", "serde_derive": "excluded",
             "proptest": None}
    for name, scope in known.items():
        expect(scopes.get(name) == scope, f"the scope of {name} is {scopes.get(name)}, not {scope}")


def check_origins(sbom):
    locked = tomllib.loads((SOURCE / "Cargo.lock").read_text())["package"]
    sums = {(each["name"], each["version"]): each.get("checksum") for each in locked}
    for each in sbom["components"]:
        wanted = sums[each["name"], each["version"]]
        expect(each.get("hashes", [{}])[0].get("content") == wanted, f"{each['name']} has not the hash of Cargo.lock")
        expect(("purl" in each) == bool(wanted), f"{each['name']}: only crates of crates.io have a package URL")
        expect(each.get("licenses"), f"{each['name']} has no licence")


def check(root):
    program = root / "usr/bin/homing"
    text = (root / "usr/share/homing/homing.cdx.json").read_text()
    sbom, packages, code = json.loads(text), list_in(program), program.read_bytes()
    generator = root / "usr/bin/homing-loadgen"
    packages += [{**each, "root": False} for each in list_in(generator) if each.get("kind") != "build"]
    code += generator.read_bytes()
    fault = JsonStrictValidator(SchemaVersion.from_version(sbom["specVersion"])).validate_str(text)
    expect(fault is None, f"the SBOM is not valid CycloneDX: {fault}")
    lists = text + json.dumps(packages)
    expect("://" not in lists, "the SBOM or the program's list has a URL, which may name a mirror")
    cargo_home = os.environ.get("CARGO_HOME", pathlib.Path.home() / ".cargo")
    for path in (f"{SOURCE}/src/", f"{SOURCE}/target/", f"{cargo_home}/", "/registry/src/", "/release/build/"):
        expect(path not in lists and path.encode() not in code, f"{path} of the building machine is in it")
    check_agreement(sbom, packages)
    check_linked(sbom, code)
    check_origins(sbom)
    print(f"tests/lab/packages/sbom.py: ok, {len(sbom['components'])} crates")


def main():
    given = pathlib.Path(sys.argv[1])
    if given.is_dir():
        check(given)
        return
    with tempfile.TemporaryDirectory() as root:
        subprocess.run(["dpkg-deb", "--extract", given, root], check=True)
        check(pathlib.Path(root))


if __name__ == "__main__":
    main()
