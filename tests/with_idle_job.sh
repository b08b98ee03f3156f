#!/bin/sh
# with_idle_job.sh JOB COMMAND...: runs the shell command JOB at idle priority beside COMMAND, and fails if either fails.
# The output of JOB is shown when both have ended. A failed COMMAND ends JOB.
set -eu

log=$(mktemp)
chrt --idle 0 sh -c "exec $1" > "$log" 2>&1 &
job=$!
shift
trap 'kill "$job" 2> /dev/null || true; rm -f "$log"' EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

"$@"
status=0
wait "$job" || status=$?
trap 'rm -f "$log"' EXIT
cat "$log"
exit "$status"
