#!/usr/bin/env python3
"""dist/cargo.py COMMAND ARGUMENT...: `cargo auditable`, with the directories of this machine kept out of the program.

Panics and assertions name their source file. For a dependency that is a path in CARGO_HOME, with the host of the
registry or its mirror. Here it begins with /crates, so the same source and compilers give the same bytes anywhere.

cargo-auditable puts the list of crates into the program. If it is not in PATH, it is built below the target directory.

With `--profile dist` the compiler optimises by the profile in dist/pgo, which `make pgo` records. It fits one compiler,
platform and Cargo.lock, as `dist/cargo.py --pgo-inputs` prints them. Any other build goes without it, and says so.

Every build gets the feature `packaged` of the package homing, so it has the same crates with and without loadgen.

CARGO names cargo. RUSTFLAGS and CFLAGS are kept; `rustflags` in cargo's configuration is not.
"""

import hashlib
import json
import lzma
import os
import pathlib
import re
import shlex
import shutil
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parent.parent
CARGO = shlex.split(os.environ.get("CARGO", "cargo"))
AUDITABLE = "cargo-auditable"
AUDITABLE_VERSION = "0.7.7"
PGO = ROOT / "dist/pgo"
FEATURES = "--features=packaged"


def output(*command: str) -> str:
    """What a command prints. If it fails, it has said why, and this script ends."""
    done = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True, check=False)
    if done.returncode != 0:
        sys.exit(f"{sys.argv[0]}: {shlex.join(command)} failed")
    return done.stdout


def compiler() -> dict[str, str]:
    """The fields of `rustc -vV`: host, release, commit-hash."""
    lines = output(os.environ.get("RUSTC", "rustc"), "-vV").splitlines()
    return dict(line.split(": ", 1) for line in lines[1:])


def platform() -> str:
    """The target triple that is built."""
    return os.environ.get("CARGO_BUILD_TARGET") or compiler()["host"]


def metadata() -> str:
    """The JSON of `cargo metadata` for the platform that is built. It downloads missing crates."""
    return output(*CARGO, "metadata", "--locked", "--format-version=1", "--filter-platform", platform())


def renamed() -> dict[str, str]:
    """Directories with sources of others, and their names in the program. Cargo names Homing's own files relatively."""
    packages = json.loads(metadata())["packages"]
    names = {str(pathlib.Path(each["manifest_path"]).parents[1]): "/crates" for each in packages if each["source"]}
    # With the component rust-src, rustc names the files of the standard library by their place here.
    sysroot = output(os.environ.get("RUSTC", "rustc"), "--print", "sysroot").strip()
    library = pathlib.Path(sysroot, "lib/rustlib/src/rust")
    if library.exists():
        names[str(library)] = f"/rustc/{compiler()['commit-hash']}"
    return names


def provide_auditable() -> None:
    """Makes sure that PATH has cargo-auditable."""
    if shutil.which(AUDITABLE):
        return
    root = pathlib.Path(json.loads(metadata())["target_directory"], f"{AUDITABLE}-{AUDITABLE_VERSION}")
    if not (root / "bin" / AUDITABLE).exists():
        options = ["--quiet", "--locked", "--debug", f"--root={root}", f"--version={AUDITABLE_VERSION}"]
        output("env", "-u", "CARGO_BUILD_TARGET", *CARGO, "install", *options, AUDITABLE)
    os.environ["PATH"] += f"{os.pathsep}{root / 'bin'}"


def pgo_inputs() -> str:
    """What the symbols of the program depend on. A profile knows its functions by these symbols."""
    lock = hashlib.sha256((ROOT / "Cargo.lock").read_bytes()).hexdigest()[:16]
    return f"Rust {compiler()['release']}, {platform()}, Cargo.lock {lock}"


def pgo_flags() -> list[str]:
    """Unpacks the profile into cargo's build directory, and returns the flags of rustc that use it."""
    recorded = (PGO / "inputs.txt").read_text().strip()
    if recorded != pgo_inputs():
        print(f"dist/cargo.py: warning: no profile-guided optimisation: the profile is for {recorded}, and this is "
              f"{pgo_inputs()}. `make pgo` records a new one.", file=sys.stderr)
        return []
    profile = lzma.decompress((PGO / "profdata.xz").read_bytes())
    # Cargo builds again when the flags change, or when the file has been written.
    file = pathlib.Path(json.loads(metadata())["build_directory"], f"{hashlib.sha256(profile).hexdigest()}.profdata")
    if not file.exists() or file.read_bytes() != profile:
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(profile)
    # The hot code lies together, and without its cold blocks. A request that wakes the proxy alone finds cold caches.
    layout = ["-Cllvm-args=-enable-split-machine-functions", "-Clink-arg=-Wl,-z,keep-text-section-prefix"]
    return [f"-Cprofile-use={file}", *layout]


def main() -> None:
    if sys.argv[1:] == ["--pgo-inputs"]:
        print(pgo_inputs())
        return
    provide_auditable()
    encoded = os.environ.get("CARGO_ENCODED_RUSTFLAGS")
    rust = encoded.split("\x1f") if encoded else os.environ.get("RUSTFLAGS", "").split()
    is_dist = re.search(r" --profile[ =]dist( |$)", " ".join(sys.argv))
    if is_dist and not any("profile-generate" in flag for flag in rust):
        rust += pgo_flags()
    c = os.environ.get("CFLAGS", "").split()
    for directory, name in sorted(renamed().items()):
        if len(directory.split()) > 1:
            sys.exit(f"dist/cargo.py: CFLAGS cannot name {directory}: set CARGO_HOME to a path without spaces")
        rust.append(f"--remap-path-prefix={directory}={name}")
        c.append(f"-ffile-prefix-map={directory}={name}")
    os.environ.update(CARGO_ENCODED_RUSTFLAGS="\x1f".join(rust), CFLAGS=" ".join(c))
    # cargo-auditable runs $CARGO with itself as a wrapper of rustc, and cargo hashes the wrapper's path into the
    # program. So `env` stands between them, and replaces that path with the bare name.
    os.environ["CARGO"] = "env"
    between = ["-u", "CARGO", f"RUSTC_WORKSPACE_WRAPPER={AUDITABLE}"]
    os.execvp(AUDITABLE, [AUDITABLE, "auditable", *between, *CARGO, *sys.argv[1:2], FEATURES, *sys.argv[2:]])


if __name__ == "__main__":
    main()
