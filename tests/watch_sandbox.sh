#!/bin/sh
# Runs a test, and fails it if the sandbox has refused anything to a debug build of Homing that it started:
#
#   tests/watch_sandbox.sh COMMAND...
#
# .cargo/config.toml has cargo and nextest run each test through this. The Makefile does the same for the other rigs.
set -u

# `cargo run` comes here too.
case ${1##*/} in
homing | loadgen) exec "$@" ;;
esac

# The tests of one program share its descriptors, and a login shell gives it only 1,024.
# shellcheck disable=SC3045 # dash, bash and BusyBox have these options
ulimit -Sn "$(ulimit -Hn)"

# In /tmp and open to all: Homing opens it after it has given up root.
HOMING_SANDBOX_REFUSALS=$(mktemp /tmp/homing-refusals.XXXXXX) || exit
export HOMING_SANDBOX_REFUSALS
trap 'rm -f "$HOMING_SANDBOX_REFUSALS"' EXIT
trap 'exit 130' INT
trap 'exit 143' TERM
chmod 622 "$HOMING_SANDBOX_REFUSALS" || exit

# For the table of the slowest tests in .ci/run. The test harness has that option only as an unstable one.
case ${HOMING_REPORT_TIMES:+times}${NEXTEST:+nextest}:$1 in
times:*/build/*/out/*) set -- env RUSTC_BOOTSTRAP=1 "$@" -Zunstable-options --report-time ;;
esac

"$@"
status=$?
if [ -s "$HOMING_SANDBOX_REFUSALS" ]; then
	sort "$HOMING_SANDBOX_REFUSALS" | uniq -c >&2
	echo "$0: the test fails: move that work to sandbox::run_unconfined, or allow it in src/os/sandbox/" >&2
	exit 1
fi
exit "$status"
