#!/bin/sh
# Runs a command on Debian 12 for amd64 with what builds Homing for arm64: dist/for-arm64.sh cargo build --release
#
# As root it installs Debian's cross compiler and emulator. If the machine's Rust has no library for arm64
# (rustup target add aarch64-unknown-linux-gnu), it takes one from conda-forge by micromamba.
set -eu

target=aarch64-unknown-linux-gnu
packages="gcc-aarch64-linux-gnu libc6-dev-arm64-cross qemu-user"
rust=/var/cache/homing/rust-arm64
rust_packages="rust=1.100 rust-std-$target=1.100"

fail() {
    echo "dist/for-arm64.sh: $*" >&2
    exit 1
}

has_packages() {
    for package in $packages; do
        [ "$(dpkg-query -W -f '${db:Status-Status}' "$package" 2> /dev/null)" = installed ] || return 1
    done
}

if ! has_packages; then
    [ "$(id -u)" = 0 ] || fail "as root: apt-get install --no-install-recommends $packages"
    apt-get update -q >&2
    # shellcheck disable=SC2086 # a list of words
    DEBIAN_FRONTEND=noninteractive apt-get install -q -y --no-install-recommends --no-remove $packages >&2
fi

if [ ! -d "$(rustc --print sysroot)/lib/rustlib/$target" ]; then
    # The marker is written last, and names the versions.
    if [ "$(cat "$rust/complete" 2> /dev/null)" != "$rust_packages" ]; then
        command -v micromamba > /dev/null || fail "run rustup target add $target, or install micromamba"
        rm -rf "$rust"
        # shellcheck disable=SC2086 # a list of words
        micromamba create -q -y -p "$rust" --override-channels -c conda-forge $rust_packages >&2 ||
            fail "micromamba could not install $rust_packages from conda-forge"
        echo "$rust_packages" > "$rust/complete"
    fi
    export RUSTC="$rust/bin/rustc"
    # That compiler looks for the linker of conda-forge.
    export CARGO_TARGET_X86_64_UNKNOWN_LINUX_GNU_LINKER=cc
fi

export CARGO_BUILD_TARGET=$target CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER=aarch64-linux-gnu-gcc
export DEB_HOST_ARCH=arm64 HOMING_EMULATOR=qemu-aarch64 QEMU_LD_PREFIX=/usr/aarch64-linux-gnu
exec "$@"
