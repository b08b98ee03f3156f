# shellcheck shell=sh disable=SC2016,SC2030,SC2031,SC2154 # run.sh reads this file, and has the functions and variables
# From a ring of two Dovecot 2.3 directors to a ring of Homings, by the steps and blocks of
# docs/migrate/dovecot-director.md as they
# stand. On one host Dovecot's master starts Homing, on the other systemd does. The hosts are 10.1.0.1 and 10.1.0.2,
# with a cable between them. The first also has the backends.

# A command at the second host.
at_second() {
    on "$second_pid" "$@"
}

# at_host NUMBER COMMAND...
at_host() {
    which=$1
    shift
    if [ "$which" = 2 ]; then at_second "$@"; else "$@"; fi
}

boot_second() {
    boot_another
    second_pid=$another
    for number in 1 2 3; do nsenter -t "$init_pid" -n ip address add "10.1.0.1$number/32" dev lo; done
    lay_cable "$init_pid" 10.1.0.1 "$second_pid" 10.1.0.2
}

# Backends that both hosts reach, or as they were.
backends_at() {
    sed "/^listen/s/127.0.0.1\([123]\)/$1\1/g" "$here/backends-$version.conf" > "$inside/etc/dovecot/backends.conf"
    must in_it systemctl restart dovecot-backends
}

# The configuration of a host with Dovecot's own director.
with_director() {
    must in_it systemctl stop dovecot
    {
        sed "/^!include/d; s/^listen = .*/listen = 10.1.0.$host/" "$here/proxy-2.3.conf"
        sed 's/^director_mail_servers = .*/director_mail_servers = 10.1.0.11-10.1.0.13/' "$here/director-2.3.conf"
        printf 'director_servers = 10.1.0.1 10.1.0.2\nservice director {\n  inet_listener {\n    port = 9090\n  }\n}\n'
    } > "$inside/etc/dovecot/dovecot.conf"
    must in_it systemctl start dovecot
}

# A user in all five protocols through a host.
visit() {
    nsenter -t "$init_pid" -n python3 "$here/visit.py" "10.1.0.$1" "$2" > "$work/visit" 2>&1
}

# All backends that have seen a user: in the log by its logins, on disk by its mail.
backends_of() {
    in_it journalctl -b -o cat -u dovecot-backends | sed -n "s/.*Login: user=<$1>.* lip=\([0-9.]*\),.*/\1/p"
    in_it sh -c "ls -d /srv/mail/*/$1" | cut -d/ -f4
}

# Everybody is where they were, through both hosts, and nothing is on the hosts themselves.
all_at_home() {
    for user in dora emil frida; do
        for through in 1 2; do
            wait_for "visit of $user through host $through, $1" visit "$through" "$user"
        done
        homes=$(backends_of "$user" | sort -u | wc -l)
        [ "$homes" = 1 ] || fail "$user has been on $homes backends, $1"
    done
    for each in 1 2; do
        must_not at_host "$each" exists /srv/proxy
        must_not at_host "$each" in_it sh -c 'journalctl -b -o cat -u dovecot | grep "Login: user="'
    done
}

# The two steps that have commands, and the block.
migrate_host() {
    page migrate/dovecot-director.md -n 's/^[0-9]*\. `\(homing [^`]*--dovecot-service[^`]*\)`.*/\1/p' > "$inside/root/steps"
    [ "$(wc -l < "$inside/root/steps")" = 2 ] || fail "docs/migrate/dovecot-director.md has other steps"
    in_it sh -ex /root/steps > "$work/steps" 2>&1 || {
        cat "$work/steps" >&2
        fail "a step of docs/migrate/dovecot-director.md fails"
    }
    # The first block alone: the others are for another way.
    page migrate/dovecot-director.md -n '/```dovecot-2.3/,/```$/{p;/```$/q}' | grep -v '```' >> "$inside/etc/dovecot/dovecot.conf"
    must in_it systemctl restart dovecot
}

# The other way of the page, with the changes that the import prints, as they stand.
migrate_under_systemd() {
    page migrate/dovecot-director.md -n 's/^- `\(homing [^`]*\)`.*/\1/p' > "$work/ways"
    [ "$(wc -l < "$work/ways")" = 2 ] || fail "docs/migrate/dovecot-director.md has other steps under systemd"
    in_it sh -c "$(sed -n 1p "$work/ways")" 2> "$work/notes" || fail "the import fails: $(cat "$work/notes")"
    must in_it sh -c "$(sed -n 2p "$work/ways")" > "$work/steps" 2>&1
    config=$inside/etc/dovecot/dovecot.conf
    places=$(sed -n 's/^change in Dovecot: [^:]*:\([0-9]*\): .*: write port = 0 there.*/\1/p' "$work/notes")
    [ -n "$places" ] || fail "the import says nothing of the ring's port"
    for place in $places; do sed -i "${place}s/= .*/= 0/" "$config"; done
    awk '/^(notice|not carried over|change in Dovecot): /{ own = /^change/; next } own' "$work/notes" >> "$config"
    must in_it systemctl restart dovecot
    last=$(page migrate/dovecot-director.md -n 's/^After step 5 run `\([^`]*\)`.*/\1/p')
    must in_it sh -c "$last" 2>> "$work/console"
    must active homing
}

# docs/appendix/director.md: what is done in the place of the unit's commands where Dovecot's master starts Homing.
by_dovecots_unit() {
    before=$(in_it pidof homing)
    must in_it dpkg -i /root/homing.deb > "$work/dpkg" 2>&1
    [ "$(in_it pidof homing)" = "$before" ] || fail "the package has ended the Homing of Dovecot's master"
    must in_it sh -c 'kill -HUP $(pidof homing)'
    wait_for "a reload" in_it sh -c 'journalctl -u dovecot | grep -q "director: .*reload: "'
    must in_it systemctl restart dovecot
    wait_for "another Homing" is_another_service "$before"
    wait_for "ring after an upgrade" is_synced
}

is_another_service() {
    now=$(in_it pidof homing) && [ "$now" != "$1" ]
}

# Left and right, as the page has it.
is_synced() {
    [ "$(in_it homing ring status | grep -c ' synced')" = 3 ]
}

walk_it() {
    [ "$version" = 2.3 ] || return 0
    since=$(date +%s)
    cp "$inside/etc/homing/homing.toml" "$work/homing.toml"
    must in_it systemctl disable --now homing 2>> "$work/console"
    must in_it homing clean
    boot_second
    backends_at 10.1.0.1
    for host in 1 2; do at_host "$host" with_director; done
    wait_for "ring of Dovecot's directors" in_it sh -c 'doveadm director ring status | grep -q "ring synced"'
    all_at_home "with Dovecot's directors"
    # "Install the package. It starts nothing."
    cp "$package" "/proc/$second_pid/root/root/homing.deb"
    must at_second in_it dpkg -i /root/homing.deb > "$work/dpkg" 2>&1
    must_not at_second active homing
    for host in 1 2; do
        if [ "$host" = 1 ]; then migrate_host; else at_second migrate_under_systemd; fi
        wait_for "ring with Homing at host $host" at_host "$host" is_synced
        [ "$host" = 2 ] || by_dovecots_unit
        all_at_home "with Homing at host $host"
        must at_host "$host" in_it sh -c 'grep -qsx homing /proc/[0-9]*/comm'
        # What the page has compared.
        known=$(at_host "$host" backend_of dora)
        case $known in
        *"\"$(backends_of dora | sort -u)\""*) ;;
        *) fail "homing status at host $host: dora is at $known" ;;
        esac
    done
    halt_others
    backends_at 127.0.0.1
    must in_it systemctl stop dovecot
    cp "$work/homing.toml" "$inside/etc/homing/homing.toml"
    cp "$here/proxy-2.3.conf" "$inside/etc/dovecot/dovecot.conf"
    must in_it systemctl start dovecot
    must in_it systemctl enable --now homing 2>> "$work/console"
    say "$release: from Dovecot's directors to a ring of Homings in $(($(date +%s) - since)) s"
}
