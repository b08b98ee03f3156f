#!/bin/sh
# Records what a release has, so that the next one is held to it (tests/compat/released/mod.rs):
#
#   tests/compat/released/record.sh PROGRAMS NAME COMMIT
#
# PROGRAMS is the directory of the release's built programs, homing and loadgen; COMMIT is the one that they were built
# from, which `make test-released` builds again. The records are in tests/golden/released/NAME, where NAME is the
# version. Of the release before, only the files that it has written are kept, in tests/golden/stored. Needs faketime.
set -eu

[ $# -eq 3 ] || {
    sed -n 's/^#   /usage: /p' "$0" >&2
    exit 64
}
programs=$(realpath "$1")
cd "$(dirname "$0")/../../.."
into=$PWD/tests/golden/released/$2
commit=$(git rev-parse --verify "$3^{commit}")

said=$("$programs/homing" --version)
version=$(git show "$commit:Cargo.toml" | sed -n 's/^version = "\(.*\)"$/\1/p')
[ "${said%% (*}" = "homing $version" ] || {
    echo "tests/compat/released/record.sh: the program in $programs says it is $said" >&2
    exit 1
}
export HOMING_RECORD_RELEASE="$programs" HOMING_RECORD_INTO="$into"
mkdir -p "$into"
echo "$commit" > "$into/commit"
# The load generator's tests need the result that the first leave.
${CARGO:-cargo} test --workspace --test integration compat::released::
${CARGO:-cargo} test --workspace --test generator released::

for earlier in tests/golden/released/*; do
    name=${earlier##*/}
    [ "$name" != "$2" ] || continue
    mkdir -p "tests/golden/stored/$name"
    for file in state state.txt dump.toml dump.txt result.json; do
        mv "$earlier/$file" "tests/golden/stored/$name/"
    done
    rm -r "$earlier"
done
