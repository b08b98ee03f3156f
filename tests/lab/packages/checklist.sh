# shellcheck shell=sh disable=SC2034,SC2154 # run.sh reads this file, and has the functions and variables
# Builds the production example of the last release from that release's pages, and hands it to tests/lab/days/checklist.py.

# skip_to WORD: passes over the page's blocks before the first one that has this word.
skip_to() {
    until marked_blocks "$((blocks + 1))" | grep -qF -- "$1"; do
        blocks=$((blocks + 1))
        [ "$blocks" -lt "$(marked_blocks)" ] || fail "$page has no block with $1"
    done
}

build_released_production() {
    manual=$HOMING_RELEASED_SOURCE
    open_page install.md
    take "apt install"
    on "$backend1" as_backend 2.3
    on "$backend2" as_backend 2.4
    open_page one-proxy.md
    skip_to "userdb {"
    take "userdb {" "userdb health" health-user
    for machine in $proxy1 $proxy2 $proxy3; do
        echo long-random-password > "/proc/$machine/root/etc/homing/health-password"
    done
    open_page production.md
    take "proxy certificates"
    copy_files
    take "ssl = required" ssl_cert ssl_server_cert_file "restart dovecot" proxies
    add_checks 2 "$proxy1" "$proxy2" "$proxy3"
    take tls_name
    start_production
}

# In a process of its own.
test_checklist() {
    release=checklist work=
    trap halt EXIT
    trap 'exit 130' TERM HUP
    since=$(date +%s) today=$package
    package=${HOMING_RELEASED:?it must name the package of the last release}
    boot_site
    for machine in $proxy1 $proxy2 $proxy3; do
        cp "$today" "/proc/$machine/root/root/today.deb"
    done
    build_released_production
    # shellcheck disable=SC2086 # a list of words
    nsenter -t "$balancer" -n python3 -B -u "$here/../days/run.py" --checklist --mail "$HOST_MAIL" $cable &
    loads=$!
    wait "$loads"
    loads=
    halt
    say "the checklist and the way back in $(($(date +%s) - since)) s"
}
