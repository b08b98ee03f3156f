#!/bin/sh
# Builds the program and both packages twice from the files that git knows, and compares them. The builds differ in
# their directory, CARGO_HOME, umask, time zone and time. Both results stay in target/reproducible.
set -eu
cd "$(dirname "$0")/../../.."

results=$PWD/target/reproducible
cargo_home=${CARGO_HOME:-$HOME/.cargo}
work=$(mktemp -d)
trap 'wait; rm -rf "$work"' EXIT
trap 'exit 130' INT TERM HUP
# Each build compiles everything itself.
unset CARGO_TARGET_DIR CARGO_BUILD_TARGET_DIR CARGO_BUILD_BUILD_DIR
export RUSTC_WRAPPER=

# build NAME DIRECTORY UMASK VARIABLE=VALUE...
build() (
    name=$1 directory=$2
    umask "$3"
    shift 3
    mkdir -p "$directory" "$results/$name"
    tar -x --touch --no-same-permissions -C "$directory" -f "$work/source.tar"
    cd "$directory"
    env "$@" make deb rpm
    cp target/dist/homing target/packages/* "$results/$name"
    cd "$results/$name"
    sha256sum homing* > "../$name.sha256"
)

rm -rf "$results"
git ls-files -z | tar -c --null -T - -f "$work/source.tar"
# Side by side, since half of each build is a link on one core. A minute lies between their starts.
build first "$work/first" 022 TZ=UTC0 &
first=$!
sleep 61

# A copy, since build scripts resolve links. Cargo unpacks the crates again.
mkdir -p "$work/other-cargo/registry"
for part in config config.toml registry/index registry/cache; do
    [ ! -e "$cargo_home/$part" ] || cp -RH "$cargo_home/$part" "$work/other-cargo/$part"
done
build second "$work/the/second-build" 077 TZ=EAST-14 CARGO_HOME="$work/other-cargo"
wait "$first"

diff "$results/first.sha256" "$results/second.sha256" || {
    echo "tests/lab/packages/reproducible.sh: the builds differ. To see where: diffoscope $results/first $results/second" >&2
    exit 1
}
cat "$results/first.sha256"
echo "tests/lab/packages/reproducible.sh: ok"
