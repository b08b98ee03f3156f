#!/bin/sh
# Runs the tests of the workspace: tests/run.sh [NEXTEST'S ARGUMENTS...]. docs/testing.md says how to read the result.
set -eu

CARGO=${CARGO:-cargo}
# Property tests take the same inputs in every run. `make test-properties` draws new ones.
export PROPTEST_RNG_SEED="${PROPTEST_RNG_SEED:-1}"

exec $CARGO nextest run --workspace --color never "$@"
