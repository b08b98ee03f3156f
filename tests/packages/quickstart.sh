# shellcheck shell=sh disable=SC2016,SC2030,SC2031,SC2154 # run.sh reads this file, and has the functions and variables
# docs/quickstart.md, block by block as it stands. The first line of a block says where it runs. This host is the first
# backend and the client. The second backend and two proxies without Dovecot are booted.

# next_block WHERE: the next block of the page, into $work/block.
next_block() {
    blocks=$((blocks + 1))
    awk -v wanted="$blocks" '/^```/ { inside = !inside; count += inside; next } inside && count == wanted' \
        "$here/../../docs/quickstart.md" > "$work/block"
    [ "$(head -n 1 "$work/block")" = "# on $1" ] || fail "block $blocks of docs/quickstart.md is not for $1"
}

# run_block PID...: at these hosts side by side. What it prints is in $work/said-PID.
run_block() {
    runs=
    for machine in "$@"; do
        on "$machine" in_it sh -ec "cd; $(cat "$work/block")" < /dev/null > "$work/said-$machine" 2>&1 &
        runs="$runs $!:$machine"
    done
    for run in $runs; do
        wait "${run%:*}" || on "${run#*:}" fail "block $blocks of docs/quickstart.md: $(cat "$work/said-${run#*:}")"
    done
}

# shows PID PATTERN: the last block prints this there.
shows() {
    run_block "$1"
    grep -q "$2" "$work/said-$1"
}

# The commands of step 4 list folders through both proxies.
both_log_in() {
    [ "$(nsenter -t "$init_pid" -n sh -e "$work/logins" 2> /dev/null | grep -c INBOX)" = 2 ]
}

# logs_in_at ADDRESS: the one command of step 4 for this proxy.
logs_in_at() {
    grep "//$1/" "$work/logins" | nsenter -t "$init_pid" -n sh -e 2> /dev/null | grep -q INBOX
}

# hold_session ADDRESS: ann stays logged in until the proxy closes the connection. Sets held.
hold_session() {
    nsenter -t "$init_pid" -n python3 -c '
import imaplib, sys
imap = imaplib.IMAP4_SSL(sys.argv[1], timeout=90)
imap.login("ann", "secret")
print("logged in", flush=True)
while imap.readline():
    pass
' "$1" > "$work/held" 2>&1 &
    held=$!
    wait_for "session of ann" grep -q "logged in" "$work/held"
}

without_dovecot() {
    in_it sh -c 'dpkg --purge $(dpkg-query -W -f "\${Package} " "dovecot-*")' > /dev/null 2>&1
    must_not exists /usr/sbin/dovecot
    must_not in_it getent passwd dovecot
    cp "$package" "$inside/root/"
}

# as_backend ADDRESS: the backends of run.sh, but one a host and with Debian's unit.
as_backend() {
    in_it install -d -o mail -g mail /srv/mail
    sed "/^listen/s/= .*/= $1/; /^base_dir/d" "$here/backends-$version.conf" > "$inside/etc/dovecot/dovecot.conf"
}

boot_tier() {
    boot_another
    proxy1=$another
    on "$proxy1" without_dovecot &
    purge1=$!
    boot_another
    proxy2=$another
    on "$proxy2" without_dovecot &
    purge2=$!
    boot_another
    backend1=$init_pid backend2=$another
    lay_cable "$backend1" 10.2.0.11 "$backend2" 10.2.0.12 "$proxy1" 10.1.0.2 "$proxy2" 10.1.0.3
    on "$backend1" as_backend 10.2.0.11
    on "$backend2" as_backend 10.2.0.12
    must wait "$purge1"
    must wait "$purge2"
    for machine in $backend1 $backend2 $proxy1 $proxy2; do
        for network in 10.1.0.0/24 10.2.0.0/24; do
            wait_for "a cable" nsenter -t "$machine" -n ip route replace "$network" dev cable
        done
    done
}

# The file of the package is a proxy as it is, for root and Homing's user alone.
shipped_file_starts() {
    cp "$inside/usr/share/homing/homing.toml" "$inside/etc/homing/"
    must in_it systemctl restart homing
    must in_it setpriv --reuid homing --regid homing --clear-groups homing sessions > /dev/null
    must_not in_it setpriv --reuid nobody --regid nogroup --clear-groups homing sessions 2> /dev/null
    must in_it homing-upgrade
    must in_it homing sessions > /dev/null
    must in_it systemctl stop homing
    must_not exists /run/homing/admin
}

start_tier() {
    next_block "both backends"
    for machine in $backend1 $backend2; do cat "$work/block" >> "/proc/$machine/root/etc/dovecot/dovecot.conf"; done
    next_block "both backends"
    run_block "$backend1" "$backend2"
    next_block "both proxies"
    run_block "$proxy1" "$proxy2"
    next_block "both proxies"
    for machine in $proxy1 $proxy2; do
        must_not on "$machine" exists /usr/sbin/dovecot
        sed -n 's/^\([a-z_]*\) = .*/s|^\1 = .*|&|/p' "$work/block" |
            sed -i -f - "/proc/$machine/root/etc/homing/homing.toml"
    done
    next_block "both proxies"
    run_block "$proxy1" "$proxy2"
    next_block "one proxy"
    wait_for "ring of two proxies" shows "$proxy1" '10.1.0.3 .* synced'
    [ "$(grep -c '^10.2.0.1[12] .* up ' "$work/said-$proxy1")" = 2 ] || fail "backends are not up"
    token=$(cut -d ' ' -f 3 "/proc/$proxy2/root/etc/homing/tokens")
    nsenter -t "$proxy1" -n curl -s -m 60 -H "Authorization: Bearer $token" http://10.1.0.3:8080/metrics > "$work/metrics"
    must grep -q '^homing_mail_accepts 1' "$work/metrics"
}

fail_over() {
    next_block "a client"
    cp "$work/block" "$work/logins"
    must both_log_in
    next_block "one proxy"
    case $(on "$proxy2" backend_of ann) in
    *10.2.0.11*) home=$backend1 first=10.2.0.11 other=10.2.0.12 ;;
    *) home=$backend2 first=10.2.0.12 other=10.2.0.11 ;;
    esac
    must shows "$proxy1" "$first"
    # The backend trusts the proxies: it has the client's address.
    on "$home" wait_logged dovecot "Login: user=<ann>.* rip=10.2.0.11"
    next_block "the user's backend"
    run_block "$home"
    next_block "one proxy"
    wait_for "failover" shows "$proxy1" "$first .*down by health"
    wait_for "logins after the failover" both_log_in
    on "$((backend1 + backend2 - home))" wait_logged dovecot "Login: user=<ann>"
    next_block "the stopped backend"
    run_block "$home"
}

is_back() {
    on "$proxy2" in_it homing status | grep -q "^$first .* up "
}

has_no_session() {
    ! shows "$proxy1" '^ann '
}

maintain_proxy() {
    hold_session 10.1.0.2
    next_block "one proxy"
    run_block "$proxy1"
    wait "$held" || fail "a session has not ended: $(cat "$work/held")"
    next_block "the same proxy"
    wait_for "end of all sessions" has_no_session
    must_not logs_in_at 10.1.0.2
    must logs_in_at 10.1.0.3
    # It needs the vote of the proxy that has left.
    wait_for "return of the backend" is_back
    next_block "the same proxy"
    run_block "$proxy1"
    must logs_in_at 10.1.0.3
    next_block "the same proxy"
    wait_for "ring after the maintenance" shows "$proxy1" '10.1.0.3 .* synced'
    must both_log_in
    for machine in $proxy1 $proxy2; do
        on "$machine" backend_of ann | grep -q "$other" || fail "ann has not stayed at $other"
    done
}

quick_start() {
    [ "$version" = 2.3 ] || return 0
    since=$(date +%s) blocks=0
    must in_it systemctl stop dovecot-backends
    boot_tier
    start_tier
    fail_over
    maintain_proxy
    [ "$(grep -c '^```' "$here/../../docs/quickstart.md")" = $((2 * blocks)) ] || fail "docs/quickstart.md has more blocks"
    on "$proxy1" shipped_file_starts
    say "$release: docs/quickstart.md in $(($(date +%s) - since)) s"
}
