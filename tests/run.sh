#!/bin/sh
# Runs the tests of the workspace: tests/run.sh [NEXTEST'S ARGUMENTS...]. docs/testing.md says how to read the result.
set -eu

CARGO=${CARGO:-cargo}
# How many tests may need their second run. More are no accident.
MOST=3
# Property tests take the same inputs in every run. `make test-properties` draws new ones.
export PROPTEST_RNG_SEED="${PROPTEST_RNG_SEED:-1}"

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

# In POSIX sh a pipe has the status of its last program.
{
    status=0
    $CARGO nextest run --workspace --color never "$@" 2>&1 || status=$?
    echo "$status" > "$dir/status"
} | tee "$dir/output"
read -r status < "$dir/status"
[ "$status" -eq 0 ] || exit "$status"

flaky=$(sed -n '/^ *Summary/,$p' "$dir/output" | grep -c '^ *FLAKY' || true)
if [ "$flaky" -gt "$MOST" ]; then
    echo "FAILED: $flaky tests passed only on their second run; at most $MOST may"
    exit 1
fi
