#!/bin/sh
# Checks that the program and its tests compile with the oldest Rust that the README names: tests/lab/oldest_rust.sh
#
# It takes that toolchain from rustup if it is installed there, or else from conda-forge.
set -eu
cd "$(dirname "$0")/../.."

fail() {
    echo "tests/lab/oldest_rust.sh: $*" >&2
    exit 1
}

version=$(sed -n 's/^rust-version = "\([0-9.]*\)".*/\1/p' Cargo.toml)
grep -qF "Rust $version or newer" README.md || fail "README.md does not name Rust $version, as Cargo.toml does"
place=$PWD/target/rust-$version

if ! RUSTC=$(RUSTUP_AUTO_INSTALL=0 rustup which --toolchain "$version" rustc 2> /dev/null); then
    RUSTC=$place/toolchain/bin/rustc
    if [ ! -x "$RUSTC" ]; then
        command -v micromamba > /dev/null || fail "run rustup toolchain install $version, or install micromamba"
        micromamba create -q -y -p "$place/toolchain" --override-channels -c conda-forge "rust=$version"
    fi
    # That compiler looks for the linker of conda-forge.
    export RUSTFLAGS=-Clinker=cc
fi
export RUSTC
"$RUSTC" --version | grep -F "rustc $version." || fail "$RUSTC is not Rust $version"
CARGO_INCREMENTAL=0 "${RUSTC%/*}/cargo" check --workspace --all-targets --locked --target-dir "$place"
