# shellcheck shell=sh disable=SC2016,SC2034,SC2154 # run.sh reads this file, and has the functions and variables
# From Dovecot's director to Homing: boots the site for tests/lab/guide, and takes the appendix's steps for a service of
# Dovecot's master.

# test_guide NAME: the whole walk if NAME is `guide`, and else its first stage. In a process of its own.
test_guide() {
    release=$1 work=
    trap halt EXIT
    trap 'exit 130' TERM HUP
    python3 -B "$here/../guide/run.py" --kills "${STAGES:-}"
    fresh_root bookworm
    [ "$release" != guide ] || fresh_root trixie
    since=$(date +%s) cable='' machines='' debian_13=''
    # The cable carries packets for unknown addresses to its first host, which has the backends and the clients.
    for address in 10.2.0.1 10.1.0.2 10.1.0.3 10.1.0.4; do
        add_host "$cache/mail-bookworm" "$address"
        machines="$machines $another"
        # Each stop takes seconds, in which the next host boots.
        must on "$another" in_it systemctl stop --no-block dovecot
    done
    # shellcheck disable=SC2086 # a list of words
    lay_cable $cable
    for machine in $machines; do
        must on "$machine" in_it systemctl stop dovecot
        for network in 10.0.0.0/8 192.0.2.0/24; do
            wait_for "a cable" nsenter -t "$machine" -n ip route replace "$network" dev cable 2> /dev/null
        done
    done
    site=$cable
    if [ "$release" = guide ]; then
        host_network="nsenter -t $another -n"
        add_host "$cache/mail-trixie" 10.1.0.4
        debian_13=$another
        must on "$debian_13" in_it systemctl stop dovecot
    fi
    # shellcheck disable=SC2086 # a list of words
    nsenter -t "$init_pid" -n python3 -B -u "$here/../guide/run.py" \
        --kills "${STAGES:-}" --package "$package" --debian-13 "$debian_13" $site &
    loads=$!
    wait "$loads"
    loads=
    halt
    say "$release: from Dovecot's directors to Homing in $(($(date +%s) - since)) s"
}

# A user in all five protocols.
visit() {
    nsenter -t "$init_pid" -n python3 "$here/visit.py" 127.0.0.1 "$1" > "$work/visit" 2>&1
}

# All backends that have seen a user: in the log by its logins, on disk by its mail.
backends_of() {
    in_it journalctl -b -o cat -u dovecot-backends | sed -n "s/.*\(Login\|Logged in\): user=<$1>.* lip=\([0-9.]*\),.*/\2/p"
    in_it sh -c "ls -d /srv/mail/*/$1 2> /dev/null" | cut -d/ -f4
}

# Dora is where she was, and nothing is on the proxy itself.
stays_at_home() {
    wait_for "visit of dora $1" visit dora
    homes=$(backends_of dora | sort -u | wc -l)
    [ "$homes" = 1 ] || fail "dora has been on $homes backends $1"
    must_not exists /srv/proxy
}

is_another_service() {
    now=$(in_it pidof homing) && [ "$now" != "$1" ]
}

# docs/appendix/director.md: Dovecot's master starts Homing in the place of its director, and Dovecot's unit replaces
# Homing's.
as_dovecots_service() {
    [ "$version" = 2.3 ] || return 0
    since=$(date +%s)
    cp "$inside/etc/homing/homing.toml" "$work/homing.toml"
    must in_it systemctl disable --now homing 2>> "$work/console"
    must in_it homing clean
    sed '/^!include/d' "$here/proxy-2.3.conf" "$here/director-2.3.conf" > "$inside/etc/dovecot/dovecot.conf"
    must in_it systemctl restart dovecot
    stays_at_home "with Dovecot's director"

    page appendix/director.md -n '/^homing .*--dovecot-service/p' > "$inside/root/steps"
    [ "$(wc -l < "$inside/root/steps")" = 2 ] || fail "docs/appendix/director.md has other steps"
    in_it sh -ex /root/steps > "$work/steps" 2>&1 || fail "a step of the appendix fails: $(cat "$work/steps")"
    block appendix/director.md "Where Dovecot's master starts Homing" dovecot-2.3 >> "$inside/etc/dovecot/dovecot.conf"
    must in_it systemctl restart dovecot
    stays_at_home "with Homing as Dovecot's service"

    before=$(in_it pidof homing)
    must in_it dpkg -i /root/homing.deb > "$work/dpkg" 2>&1
    [ "$(in_it pidof homing)" = "$before" ] || fail "the package has ended the Homing of Dovecot's master"
    must in_it sh -c 'kill -HUP $(pidof homing)'
    wait_for "a reload" in_it sh -c 'journalctl -u dovecot | grep -q "director: .*reload: "'
    must in_it systemctl restart dovecot
    wait_for "login after an upgrade" login dora
    must is_another_service "$before"

    must in_it systemctl stop dovecot
    cp "$work/homing.toml" "$inside/etc/homing/homing.toml"
    cp "$here/proxy-2.3.conf" "$inside/etc/dovecot/dovecot.conf"
    must in_it systemctl start dovecot
    must in_it systemctl enable --now homing 2>> "$work/console"
    say "$release: Homing as a service of Dovecot's master in $(($(date +%s) - since)) s"
}
