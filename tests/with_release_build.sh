#!/bin/sh
# Runs a test with the optimised build in the place of the debug one. `make test-optimised` makes this cargo's runner:
#
#   tests/with_release_build.sh TARGET/debug/build/…/TEST ARGUMENT...
#
# HOMING_PROFILE names cargo's profile. Needs root.
# Only the test sees the change, in a mount namespace of its own.
set -eu

# For a test of what only debug builds do.
export HOMING_RELEASE_BUILD=1
target=${1%/debug/build/*}
# shellcheck disable=SC2016 # for the inner shell
exec unshare --mount sh -c 'mount --bind "$0/$HOMING_PROFILE/homing" "$0/debug/homing" && exec "$@"' "$target" "$@"
