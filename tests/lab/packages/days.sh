# shellcheck shell=sh disable=SC2034,SC2154 # run.sh reads this file, and has the functions and variables
# Builds the production example from its page, and hands the site to tests/lab/days.

# Homing's unit gets clocks that the test can move.
install_shifted_clocks() {
    install -m 644 "$work/clocks.so" "$inside/opt/clocks.so"
    head -c 16 /dev/zero | install -m 644 /dev/stdin "$inside/opt/clock-offsets"
    mkdir -p "$inside/etc/systemd/system/homing.service.d"
    printf '[Service]\nEnvironment=LD_PRELOAD=/opt/clocks.so SHIFTED_CLOCKS=/opt/clock-offsets\n' \
        > "$inside/etc/systemd/system/homing.service.d/clocks.conf"
}

# In a process of its own.
test_days() {
    release=days work=
    trap halt EXIT
    trap 'exit 130' TERM HUP
    since=$(date +%s)
    python3 -B "$here/../days/run.py" --events "${EVENTS:-}"
    boot_site
    must cc -shared -fPIC -O1 -o "$work/clocks.so" "$here/../../kit/shifted_clocks.c" -ldl
    for machine in $proxy1 $proxy2 $proxy3; do on "$machine" install_shifted_clocks; done
    open_page install.md
    take "apt install"
    build_production
    say "the production example stands after $(($(date +%s) - since)) s"
    # shellcheck disable=SC2086 # a list of words
    nsenter -t "$balancer" -n python3 -B -u "$here/../days/run.py" --events "${EVENTS:-}" --mail "$HOST_MAIL" $cable &
    loads=$!
    wait "$loads"
    loads=
    halt
    say "ordinary days in $(($(date +%s) - since)) s"
}
