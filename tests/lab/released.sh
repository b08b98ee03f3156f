#!/bin/sh
# Today's program and package beside those of the last release, which is built from git.
#
#   RELEASED          a directory with the release's programs, built already
#   HOMING_TOO_OLD    the program of the release before it, built already. Today's program must refuse it
#
# First tests/lab/beside/: one ring of both and a Dovecot director, upgrades in both directions, and the refusals. Then
# an upgrade of the package on fresh Debians under a real systemd, and the changelog's checklist at the release's
# production example. Needs root; takes twenty minutes, most of it for building.
set -eu

cd "$(dirname "$0")/../.."
cargo=${CARGO:-cargo}
commit=$(cat tests/golden/released/*/commit | git rev-list --stdin -1)
name=$(grep -l "$commit" tests/golden/released/*/commit | cut -d / -f 4)
# The release before that one. Each release moves these two on.
too_old_name=1.3.0
too_old_commit=825918275dda8a2d8258a72c1d3b89c805babb67
version=$(git show "$commit:Cargo.toml" | sed -n 's/^version = "\(.*\)"$/\1/p')
place=$PWD/target/released/$name

say() {
    echo "tests/lab/released.sh: $*" >&2
}

sh tests/lab/build_release.sh "$name" "$commit"
programs=${RELEASED:-$place/target/debug}
said=$("$programs/homing" --version)
[ "${said%% (*}" = "homing $version" ] || {
    say "the program in $programs says it is $said"
    exit 1
}

[ -n "${HOMING_TOO_OLD:-}" ] || RELEASED='' sh tests/lab/build_release.sh "$too_old_name" "$too_old_commit"
HOMING_TOO_OLD=$(realpath -e "${HOMING_TOO_OLD:-target/released/$too_old_name/target/debug/homing}")
export HOMING_TOO_OLD

sh tests/setup.sh
# One at a time: a program that one test copies cannot start while another test forks.
HOMING_RELEASED=$(realpath "$programs/homing") $cargo test --workspace --test beside -- --test-threads 1
# Cargo builds loadgen only with a test of its own package.
$cargo test --workspace --test generator --no-run

# These packages are for nobody: small programs, packed quickly.
export DPKG_DEB_COMPRESSOR_TYPE=gzip DPKG_DEB_COMPRESSOR_LEVEL=1
strip -o "$place/homing" "$programs/homing"
strip -o "$place/homing-today" target/debug/homing
strip -o "$place/loadgen" target/debug/loadgen
before=$(HOMING=$place/homing sh "$place/source/dist/package.sh" deb "$place/packages")
today=$(HOMING=$place/homing-today sh dist/package.sh deb "$place/packages-today")
HOMING_PROFILE=debug HOMING_RELEASED=$before sh tests/lab/packages/run.sh "$today" "bookworm trixie untidy"
HOMING_RELEASED=$before HOMING_RELEASED_SOURCE=$place/source sh tests/lab/packages/run.sh "$today" checklist
say "ok"
