#!/bin/sh
# Builds a release from git:
#
#   tests/lab/build_release.sh NAME COMMIT
#
#   RELEASED    a directory with the release's programs, built already: only the source is unpacked
#
# The source is in target/released/NAME/source afterwards, and the programs in target/released/NAME/target/debug.
# A second run compiles nothing.
set -eu

cd "$(dirname "$0")/../.."
name=$1
commit=${2:?usage: tests/lab/build_release.sh NAME COMMIT}
place=$PWD/target/released/$name

echo "tests/lab/build_release.sh: release $name is commit $commit" >&2
rm -rf "$place/source"
mkdir -p "$place/source"
git archive "$commit" > "$place/source.tar"
tar -x -C "$place/source" -f "$place/source.tar"
rm "$place/source.tar"

if [ -z "${RELEASED:-}" ]; then
    cd "$place/source"
    CARGO_TARGET_DIR=$place/target ${CARGO:-cargo} build --workspace --locked
fi
