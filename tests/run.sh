#!/bin/sh
# Runs the tests of the workspace: tests/run.sh [NEXTEST'S ARGUMENTS...]. docs/testing.md says how to read the result.
set -eu

CARGO=${CARGO:-cargo}

exec $CARGO nextest run --workspace --features interop --color never "$@"
