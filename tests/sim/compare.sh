#!/bin/sh
# Compares what simulated proxies write and log with an earlier commit, seed by seed: tests/sim/compare.sh COMMIT
#
#   HOMING_SIM_SEEDS   how many seeds of each kind; 100 by default
set -eu
cd "$(dirname "$0")/../.."

commit=$(git rev-parse --verify "${1:?usage: tests/sim/compare.sh COMMIT}^{commit}")
place=$PWD/target/sim-digests
export HOMING_SIM_SEEDS="${HOMING_SIM_SEEDS:-100}"

# record FOLDER: the digests of the source in the working directory.
record() {
    mkdir "$1"
    HOMING_SIM_DIGESTS=$1 ${CARGO:-cargo} test --profile long-sim -p homing-core --test sim -- seeds
    [ -s "$1/seeds.tsv" ] || {
        echo "tests/sim/compare.sh: the simulator in $PWD has written no digests" >&2
        exit 1
    }
}

rm -rf "$place/source" "$place/before" "$place/after"
mkdir -p "$place/source"
# With today's times, or cargo would keep the build of another commit.
git archive "$commit" | tar -x --touch -C "$place/source"
(cd "$place/source" && CARGO_TARGET_DIR=$place/target record "$place/before")
record "$place/after"
diff -r "$place/before" "$place/after"
echo "tests/sim/compare.sh: all $(cat "$place/after"/* | wc -l) runs are as at $commit"
