#!/bin/sh
# The Debian package on a fresh Debian 12 (Dovecot 2.3) and Debian 13 (Dovecot 2.4): installed, started by a real systemd
# beside a real Dovecot, used, upgraded, removed and purged. Beside these, the pages of docs/start on a whole site.
# Needs root and debootstrap.
#
#   tests/lab/packages/run.sh PACKAGE.deb [bookworm|trixie|start|tuning|untidy|walk|days|guide|ansible|checklist]
#
#   EVENTS            for `days`, which runs only when it is named: some of the events of tests/lab/days
#   STAGES            for `guide`, likewise: the stages of tests/lab/guide that lose a backend. `walk` is the first one
#   HOMING_PROFILE    `debug` if the package has the programs of the tests
#   HOMING_RELEASED   the last release's package: upgraded from under load, with its sockets in another directory
#   HOMING_RELEASED_SOURCE  for `checklist`: that release's source, whose pages build the site
#
# Each systemd runs in a control group and in namespaces of its own: processes, mounts, network with a loopback interface
# alone. All of it ends with its first process, and nothing is written but below a directory in /tmp and the cache of
# fresh systems. The releases are tested side by side.
set -eu

# In these namespaces a mount of cgroup2 shows the group of this script as its root, whatever the machine has mounted.
[ "${1:-}" = inside ] || exec unshare --mount --cgroup sh "$0" inside "$@"
shift

cache=/var/cache/homing
mirror=${HOMING_DEBIAN_MIRROR:-http://deb.debian.org/debian}
here=$(cd "$(dirname "$0")" && pwd)
# The directory whose docs the tests follow.
manual=$here/../../..
# Seconds; everything that is waited for.
PATIENCE=90

package=$(realpath "$1")
releases=${2:-bookworm trixie start tuning untidy walk}

say() {
    echo "tests/lab/packages: $*" >&2
}

# Callers send the output of `must` to files, which end with the test. A failure goes to the real standard error.
exec 9>&2
fail() {
    exec 2>&9
    in_it journalctl --no-pager -q -b -n 100 -u homing -u dovecot -u dovecot-backends >&2 2> /dev/null || true
    say "FAILED: $release: $*"
    exit 1
}

# A fresh Debian with a real init, Dovecot and nothing configured. Made once.
fresh_root() (
    root=$cache/mail-$1
    exec 8> "$root.lock"
    flock 8
    [ -e "$root.complete" ] && return
    rm -rf --one-file-system "$root" "$root.new"
    debootstrap --variant=minbase \
        --include=systemd-sysv,dovecot-imapd,dovecot-pop3d,dovecot-lmtpd,dovecot-submissiond,dovecot-managesieved \
        "$1" "$root.new" "$mirror" > "$root.log" 2>&1 || {
        tail -n 20 "$root.log" >&2
        say "debootstrap failed; another mirror: HOMING_DEBIAN_MIRROR=http://…"
        exit 1
    }
    rm -rf "$root.new/var/cache/apt/archives" "$root.new/var/lib/apt/lists"
    mv "$root.new" "$root"
    touch "$root.complete"
)

boot() {
    work=$(mktemp -d -p "$scratch")
    mkdir "$work/layers" "$work/root"
    # Two systemds in one group would have the same group for a unit, and each would kill and remove it.
    group=$(mktemp -d "$groups/$release.XXXXXX")
    chmod 755 "$group"
    # The root stays as it is: all writes go to memory. $! is unshare; its child is the first process in there.
    # $host_network is a command that enters the network of another host.
    # shellcheck disable=SC2016 # for the inner shell
    ${host_network:-unshare --net} unshare --mount --pid --ipc --uts --fork --kill-child \
        sh -c 'echo 0 > "$0/cgroup.procs" && exec unshare --cgroup "$@"' "$group" \
        sh "$here/boot.sh" "${host_root:-$cache/mail-$release}" "$work" > "$work/console" 2>&1 &
    unshare_pid=$!
    init_pid=
    wait_for "a first process" find_init
    wait_for "systemd" is_up
    must grep -qx "$init_pid" "$group/init.scope/cgroup.procs"
    inside=/proc/$init_pid/root
    nsenter -t "$init_pid" -n ip link set lo up
}

# One more host. Its first process is $another.
boot_another() {
    first_pid=$init_pid first_unshare=$unshare_pid first_work=$work
    # If it fails to boot, halt ends both.
    others="${others:-} $first_unshare"
    boot
    another=$init_pid others="${others% *} $unshare_pid"
    init_pid=$first_pid unshare_pid=$first_unshare work=$first_work inside=/proc/$first_pid/root
}

# lay_cable PID ADDRESS...
lay_cable() {
    python3 "$here/cable.py" "$@" 2> "$work/cable" &
    others="$! $others"
}

# shellcheck disable=SC2086 # a list of processes
halt_others() {
    [ -n "${others:-}" ] || return 0
    kill -KILL $others 2> /dev/null || true
    wait $others 2> /dev/null || true
    others=
}

# on PID COMMAND...: a command at the host whose first process this is.
on() (
    init_pid=$1 inside=/proc/$1/root
    shift
    "$@"
)

find_init() {
    init_pid=$(cat "/proc/$unshare_pid/task/$unshare_pid/children" 2> /dev/null | cut -d' ' -f1)
    [ -n "$init_pid" ] && [ "$(cat "/proc/$init_pid/comm" 2> /dev/null)" = systemd ]
}

is_up() {
    case $(in_it systemctl is-system-running 2> /dev/null) in
    running | degraded) ;;
    *) return 1 ;;
    esac
}

in_it() {
    nsenter -t "$init_pid" --mount --pid --net --ipc --uts --cgroup --root --wd env -i \
        PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=/root LC_ALL=C.UTF-8 DEBIAN_FRONTEND=noninteractive "$@"
}

halt() {
    [ -n "$work" ] || return 0
    halt_others
    # Those of a test that has failed would go on for ever.
    for load in ${loads:-}; do
        kill "$load" 2> /dev/null || true
    done
    kill -KILL "$unshare_pid" 2> /dev/null || true
    wait "$unshare_pid" 2> /dev/null || true
    work=
    remove_groups "$groups/$release".*
}

# remove_groups GROUP...: with all below them. The processes of a host end some time after its unshare.
remove_groups() {
    end=$(($(date +%s) + PATIENCE))
    for group in "$@"; do
        while [ -e "$group" ] && ! find "$group" -depth -type d -exec rmdir {} + 2> /dev/null; do
            [ "$(date +%s)" -lt "$end" ] || {
                say "FAILED: the control group ${group##*/} still has processes"
                return 1
            }
            sleep 0.1
        done
    done
}

# shellcheck disable=SC2086 # a list of processes
finish() {
    kill $running 2> /dev/null || true
    wait
    [ -z "$groups" ] || remove_groups "$groups" || true
    umount "$scratch/cgroup" || true
    rm -rf --one-file-system "$scratch"
}

wait_for() {
    what=$1
    shift
    end=$(($(date +%s) + PATIENCE))
    until "$@"; do
        [ "$(date +%s)" -lt "$end" ] || {
            cat "$work/console" >&2
            fail "no $what within $PATIENCE s"
        }
        sleep 0.2
    done
}

# What must be so at once.
must() {
    "$@" || fail "failed: $*"
}

must_not() {
    if "$@"; then fail "succeeded: $*"; fi
}

exists() {
    in_it test -e "$1"
}

active() {
    in_it systemctl is-active -q "$1"
}

# A login by a client outside, through the proxy's imap-login, the director and a backend.
login() {
    nsenter -t "$init_pid" -n curl -s -m 60 -o "$work/reply-$1" "imap://127.0.0.1/" -u "$1:any" &&
        grep -q INBOX "$work/reply-$1"
}

# A delivery by LMTP.
deliver() {
    nsenter -t "$init_pid" -n python3 -c '
import smtplib, sys
with smtplib.LMTP("127.0.0.1", 24, timeout=30) as lmtp:
    lmtp.sendmail("", [sys.argv[1]], "Subject: test\n\ntest\n")
' "$1" >> "$work/undelivered" 2>&1
}

# Logins one after the other, by several users at a time, and deliveries for those that are named, until the end of the load.
begin_load() {
    recipients=$*
    rm -f "$work/enough" "$work/undelivered"
    : > "$work/done"
    : > "$work/failed"
    loads=
    for user in alice bob carol; do
        repeat login "$user" &
        loads="$loads $!"
    done
    for user in $recipients; do
        repeat deliver "$user" &
        loads="$loads $!"
    done
}

repeat() {
    while [ ! -e "$work/enough" ]; do
        if "$@"; then echo "$*" >> "$work/done"; else echo "$*" >> "$work/failed"; fi
    done
}

# end_load WHAT [MOST]: none, or at most this many of each user, may have failed, whatever happened meanwhile.
end_load() {
    touch "$work/enough"
    # shellcheck disable=SC2086 # a list of processes
    wait $loads
    loads=
    say "$release: $(wc -l < "$work/done") logins and deliveries during $1, $(wc -l < "$work/failed") failed"
    [ -s "$work/done" ] || fail "nobody logged in during $1"
    sort "$work/failed" | uniq -c | awk -v most="${2:-0}" '$1 > most { exit 1 }' || {
        sort "$work/failed" | uniq -c >&2
        [ -z "$recipients" ] || tail -n 3 "$work/undelivered" >&2
        fail "logins failed during $1"
    }
}

backend_of() {
    in_it homing status "$1" --json | grep -o '"current": *"[^"]*"' | head -n 1
}

configure() {
    sed -i 's/^\(backends\|director_mail_servers\) = .*/\1 = "127.0.0.11-127.0.0.13"/' "$inside/etc/homing/homing.toml"
    # As it is installed it listens everywhere.
    must in_it systemctl stop dovecot
    version=$(in_it dovecot --version | cut -c1-3)
    cp "$here/proxy-$version.conf" "$inside/etc/dovecot/dovecot.conf"
    cp "$here/backends-$version.conf" "$inside/etc/dovecot/backends.conf"
    in_it mkdir -p /etc/systemd/system /srv/mail
    cp "$here/dovecot-backends.service" "$inside/etc/systemd/system/"
    in_it chown mail:mail /srv/mail
    in_it systemctl daemon-reload
    must in_it systemctl start dovecot-backends
}

install_it() {
    cp "$package" "$inside/root/homing.deb"
    must in_it dpkg -i /root/homing.deb > "$work/dpkg" 2>&1
    for file in /usr/bin/homing /usr/sbin/homing-upgrade /etc/homing/homing.toml /usr/share/man/man1/homing-status.1.gz \
        /usr/share/man/man8/homing-upgrade.8.gz /usr/share/bash-completion/completions/homing \
        /usr/share/homing/dovecot-2.4.conf /usr/share/homing/homing-alerts.yml /usr/share/homing/homing.json \
        /usr/share/doc/homing/examples/dovecot-2.4.conf; do
        must exists "$file"
    done
    must in_it getent passwd homing > "$work/passwd"
    must cmp "$inside/etc/homing/homing.toml" "$here/../../../dist/homing.toml"
    must in_it homing check
    must in_it systemd-analyze verify homing.service
    # It has no settings that anybody has looked at.
    must_not active homing
    must_not in_it systemctl is-enabled -q homing
}

# An earlier package had the director's configuration as a conffile. An upgrade keeps it, changed or not, and asks nothing.
upgrade_conffile() {
    mkdir -p "$inside/root/old/DEBIAN" "$inside/root/old/etc/homing"
    cp "$here/../../../dist/director.toml" "$inside/root/old/etc/homing/homing.toml"
    echo /etc/homing/homing.toml > "$inside/root/old/DEBIAN/conffiles"
    printf 'Package: homing\nVersion: 0.0.1\nArchitecture: all\nMaintainer: none\nDescription: old\n' \
        > "$inside/root/old/DEBIAN/control"
    must in_it dpkg-deb -b /root/old /root/old.deb > "$work/dpkg" 2>&1
    cp "$package" "$inside/root/homing.deb"
    for change in '' 'cores = 1'; do
        must in_it dpkg -i /root/old.deb > "$work/dpkg" 2>&1
        [ -z "$change" ] || sed -i "1i $change" "$inside/etc/homing/homing.toml"
        cp "$inside/etc/homing/homing.toml" "$work/homing.toml"
        must in_it dpkg -i /root/homing.deb < /dev/null > "$work/dpkg" 2>&1
        must cmp "$inside/etc/homing/homing.toml" "$work/homing.toml"
        must_not active homing
        must in_it dpkg -P homing > "$work/dpkg" 2>&1
        must_not exists /etc/homing
    done
}

# The TCP ports on which somebody listens.
ports() {
    nsenter -t "$init_pid" -n ss -Hltn | awk '{ print $4 }' | sort
}

# The unit's filter lets all layers through. Needs a kernel with Landlock.
is_sandboxed() {
    must in_it homing status --sandbox > "$work/sandbox"
    for layer in no_new_privs landlock seccomp io_uring; do
        grep -q "^$layer  *yes" "$work/sandbox" || fail "$layer is not in force: $(cat "$work/sandbox")"
    done
}

use_it() {
    must in_it sh -c "$(page appendix/director.md -n 's/.*`\(homing config example director.toml [^`]*\)`.*/\1/p')"
    configure
    # The proxy runs already, and Dovecot 2.3 has a socket for its own director's administrators.
    sed '/^!include/d' "$here/proxy-$version.conf" > "$inside/etc/dovecot/dovecot.conf"
    must in_it systemctl start dovecot
    cp "$here/proxy-$version.conf" "$inside/etc/dovecot/dovecot.conf"
    page appendix/director.md -n 's/^3\. `\(homing check && [^`]*\)`, then `\([^`]*\)`.*/\1\n\2/p' > "$inside/root/steps"
    must grep -qx "systemctl enable --now homing" "$inside/root/steps"
    must in_it sh -ex /root/steps 2>> "$work/console"
    wait_for "login of alice" login alice
    must login bob
    alice=$(backend_of alice)
    [ -n "$alice" ] || fail "alice has no backend"
    # Neither a restart of Dovecot nor one of Homing is felt by those who come after it.
    must in_it systemctl restart dovecot
    wait_for "login after Dovecot's restart" login alice
    [ "$(backend_of alice)" = "$alice" ] || fail "alice has moved at Dovecot's restart"
    must in_it systemctl reload homing
    must active homing
    must in_it systemctl restart homing
    wait_for "login after Homing's restart" login alice
    [ "$(backend_of alice)" = "$alice" ] || fail "alice has moved at Homing's restart"
    # What it keeps for a start after a power cut belongs to the main process, and to nobody else.
    must in_it homing state > "$work/state"
    [ "$(in_it stat -c '%U %a' /var/lib/homing/state)" = "dovecot 600" ] || fail "the state is not the director's"
    kill_main
    wait_for "login after a kill" login alice
    [ "$(backend_of alice)" = "$alice" ] || fail "alice has moved at a kill"
    wait_logged homing " restored"
    # Who changed that?
    must in_it homing update 127.0.0.11 100
    wait_for "line of the order" in_it sh -c "journalctl -u homing | grep 'admin client'" > "$work/orders"
    must in_it sh -c 'journalctl -u dovecot | grep -q "starting up"'
    # The main process is nobody special, and confined.
    main=$(in_it systemctl show -P MainPID homing)
    must in_it grep -q "^CapEff:	0000000000000000" "/proc/$main/status"
    must in_it grep -q "^Seccomp:	2" "/proc/$main/status"
    must in_it grep -q "^NoNewPrivs:	1" "/proc/$main/status"
    is_sandboxed
    must in_it sh -c "kill -USR1 $main"
    wait_logged homing "users: total="
    exposure=$(in_it systemd-analyze security --no-pager homing.service | sed -n 's/.*exposure level for homing.service: \([0-9.]*\).*/\1/p')
    say "$release: exposure by systemd-analyze: $exposure (0 is best, 10 worst)"
    [ "$(printf '%.0f' "$exposure")" -le 3 ] || fail "the unit is too open: $exposure"
}

# Dovecot with the configuration that Debian ships, changed as docs/appendix/director.md says and no further.
use_stock() {
    conf=$inside/etc/dovecot
    removed=$(page appendix/director.md -n 's/.*remove the line `\([^`]*\)` from `[^`]*10-auth.conf`.*/\1/p')
    must grep -qxF "$removed" "$conf/conf.d/10-auth.conf"
    sed -i "\|^$removed\$|d" "$conf/conf.d/10-auth.conf"
    cp "$cache/mail-$release/etc/dovecot/dovecot.conf" "$conf/dovecot.conf"
    {
        # The backends have other addresses of this machine.
        echo 'listen = 127.0.0.1'
        block appendix/director.md 'In front of Dovecot 2.4' "dovecot-$version"
    } > "$conf/local.conf"
    must in_it systemctl restart dovecot
    wait_for "login with Debian's configuration" login dave
    [ -n "$(backend_of dave)" ] || fail "dave has no backend: he was not logged in by Homing"
    rm "$conf/local.conf"
    cp "$here/proxy-$version.conf" "$conf/dovecot.conf"
    must in_it systemctl restart dovecot
    wait_for "login after that" login alice
}

# Login processes find a socket at any time, and wait there until Homing is back.
restart_it() {
    begin_load alice
    for _ in 1 2 3 4 5; do
        must in_it systemctl restart homing
        sleep 1
    done
    end_load "restarts"
}

# Returns when systemd has started another one.
kill_main() {
    before=$(in_it systemctl show -P MainPID homing)
    must in_it systemctl kill -s KILL --kill-whom=main homing
    wait_for "start after a kill" listens_until_another "$before"
}

listens_until_another() {
    must is_listening /run/dovecot/login/director/auth
    is_another "$1"
}

# A director that dies during an upgrade was not taken over, though its unit has another process soon.
die_in_upgrade() {
    main=$(in_it systemctl show -P MainPID homing)
    must in_it systemctl kill -s STOP --kill-whom=main homing
    in_it homing-upgrade 2> "$work/upgrade" &
    upgrade=$!
    wait_for "SIGUSR2 that waits" in_it grep -q '^ShdPnd:.*[89a-f]..$' "/proc/$main/status"
    kill_main
    must_not wait "$upgrade"
    must grep -q "process $main has ended without a takeover" "$work/upgrade"
    wait_for "login after that" login alice
}

# lmtp keeps its connection to the director, and does not see that it has ended: its first delivery after a kill has to be
# repeated. So this comes last.
kill_it() {
    begin_load
    for _ in 1 2 3 4; do
        kill_main
        sleep 1
    done
    # Each kill may end the one login that a user has under way.
    end_load "kills" 4
    # Who stops it means it: nobody waits at its sockets.
    must in_it systemctl stop homing
    must_not is_listening /run/dovecot/login/director/auth
    must_not exists /run/dovecot/login/director/notify
    must in_it systemctl start homing
    wait_for "login after a stop" login alice
    must in_it systemctl disable --now homing 2>> "$work/console"
    must_not active homing
    must in_it systemctl enable homing 2>> "$work/console"
    must_not active homing
    must in_it systemctl start homing
    wait_for "login after that" login alice
}

# A session from before another hash is over: docs/operate/upgrades.md says in which order.
change_hash() {
    # Until the proxy closes the connection.
    nsenter -t "$init_pid" -n python3 -c '
import imaplib
imap = imaplib.IMAP4("127.0.0.1", timeout=90)
imap.login("gina@example.org", "any")
print("logged in", flush=True)
while imap.readline():
    pass
' > "$work/held" 2>&1 &
    held=$!
    wait_for "session of gina" grep -q "logged in" "$work/held"
    before=$(in_it homing map -u gina@example.org)
    sed -i 's/^#director_username_hash = .*/director_username_hash = "%Ln"/' "$inside/etc/homing/homing.toml"
    steps operate/upgrades.md 'Settings of the whole ring' > "$inside/root/steps"
    [ "$(wc -l < "$inside/root/steps")" = 3 ] || fail "docs/operate/upgrades.md has other steps"
    must in_it sh -ex /root/steps 2> "$work/steps"
    wait "$held" || fail "a session from before goes on: $(cat "$work/held")"
    wait_for "login with another hash" login gina@example.org
    [ "$(in_it homing map -u gina@example.org)" != "$before" ] || fail "gina has the same hash"
}

# Homing in the place of Dovecot's login processes for IMAP, and back.
take_ports() {
    [ "$version" = 2.3 ] || return 0
    section="One protocol at a time"
    for file in homing/homing.toml dovecot/dovecot.conf; do cp "$inside/etc/$file" "$work/"; done
    printf '\n[[listener]]\ntype = "imap"\naddress = "127.0.0.1:143"\n' >> "$inside/etc/homing/homing.toml"
    block migrate/dovecot-proxy.md "$section" dovecot-2.3 >> "$inside/etc/dovecot/dovecot.conf"
    must in_it systemctl disable homing 2>> "$work/console"
    page migrate/dovecot-proxy.md -n 's/^ *systemctl /systemctl /p' > "$inside/root/steps"
    must in_it sh -ex /root/steps 2>> "$work/console"
    must in_it systemctl is-enabled -q homing
    wait_for "login at Homing itself" login hugo
    wait_logged homing "imap-login: .*user=<hugo>"
    cp "$work/homing.toml" "$inside/etc/homing/"
    cp "$work/dovecot.conf" "$inside/etc/dovecot/"
    steps migrate/dovecot-proxy.md "$section" > "$inside/root/steps"
    must in_it sh -ex /root/steps 2>> "$work/console"
    wait_for "login at Dovecot again" login alice
}

is_listening() {
    nsenter -t "$init_pid" -n ss -Hlx src "unix:$1" | grep -q .
}

# One question for both: a unit that was active a moment ago may have no process now.
is_another() {
    state=$(in_it systemctl show -p ActiveState -p MainPID homing)
    echo "$state" | grep -qx ActiveState=active && ! echo "$state" | grep -qxE "MainPID=(0|$1)"
}

# wait_logged UNIT TEXT: the journal has a line some time after it was written.
wait_logged() {
    wait_for "line with \"$2\"" has_logged "$@"
}

has_logged() {
    in_it journalctl -b -u "$1" | grep -q "$2"
}

upgrade_it() {
    before=$(in_it systemctl show -P MainPID homing)
    restarts=$(in_it systemctl show -P NRestarts homing)
    open=$(ports)
    begin_load alice
    must in_it dpkg -i /root/homing.deb > "$work/dpkg" 2>&1
    sleep 2
    end_load "an upgrade"
    [ "$(ports)" = "$open" ] || fail "an upgrade has changed the ports: $(ports)"
    [ "$(backend_of alice)" = "$alice" ] || fail "alice has moved at an upgrade"
    must active homing
    [ "$(in_it systemctl show -P NRestarts homing)" = "$restarts" ] || fail "it was restarted, not upgraded"
    wait_logged homing "has taken over"
    grep -q '127.0.0.11-127.0.0.13' "$inside/etc/homing/homing.toml" || fail "settings were lost in an upgrade"
    wait_for "login after an upgrade" login alice
    [ "$(in_it systemctl show -P MainPID homing)" != "$before" ] || fail "the old program still runs after an upgrade"
    # As it is done without the package.
    before=$(in_it systemctl show -P MainPID homing)
    must in_it systemctl kill --kill-whom=main -s USR2 homing
    wait_for "a takeover" is_another "$before"
    is_sandboxed
}

runs_installed_program() {
    cmp -s "/proc/$init_pid/root/proc/$(in_it systemctl show -P MainPID homing)/exe" "$inside/usr/bin/homing"
}

upgrade_released() {
    cp "$HOMING_RELEASED" "$inside/root/released.deb"
    must in_it dpkg -i /root/released.deb > "$work/dpkg" 2>&1
    must in_it sh -c 'homing config example director.toml > /etc/homing/homing.toml'
    configure
    sed -i 's|/run/dovecot/login/director/|/run/dovecot/login/elsewhere/|' "$inside/etc/homing/homing.toml"
    sed 's|director/|elsewhere/|' "$inside/usr/share/doc/homing/examples/dovecot-$version.conf" > "$inside/etc/dovecot/elsewhere.conf"
    sed -i 's|^!include .*|!include elsewhere.conf|' "$inside/etc/dovecot/dovecot.conf"
    must in_it systemctl start dovecot homing
    wait_for "login of alice" login alice
    cp "$package" "$inside/root/homing.deb"
    must in_it sh -c 'dpkg-deb -x /root/homing.deb /root/today && /root/today/usr/bin/homing check --upgrade' > "$work/check"
    for name in homing released homing; do
        begin_load alice
        must in_it dpkg -i "/root/$name.deb" < /dev/null > "$work/dpkg" 2>&1
        sleep 2
        end_load "the change to $(in_it homing --version)"
        wait_logged homing "has taken over"
        wait_for "a takeover" runs_installed_program
        [ "$(backends_of alice | sort -u | wc -l)" = 1 ] || fail "alice has changed her backend with $name.deb"
    done
    # systemd keeps its sockets and connections, wherever they are, also at the first restart.
    begin_load
    must in_it systemctl restart homing
    sleep 2
    end_load "the first restart after it"
    # Who includes the file where the released package had it still finds it.
    sed -i 's|/run/dovecot/login/elsewhere/|/run/dovecot/login/director/|' "$inside/etc/homing/homing.toml"
    sed 's|/usr/share/homing/|/usr/share/doc/homing/examples/|' "$here/proxy-$version.conf" > "$inside/etc/dovecot/dovecot.conf"
    must in_it systemctl restart homing dovecot
    wait_for "login by the released path of the file" login alice
}

# hold_sessions [SETTING...]: starts Homing as a mail proxy, and opens sessions there. Its process is $before.
hold_sessions() {
    {
        printf '%s\n' 'director_mail_servers = "127.0.0.11-127.0.0.13"' 'distinct_domainless_names = true' "$@"
        printf '[[listener]]\ntype = "imap"\naddress = "127.0.0.1:%s"\n' 143 993
    } > "$inside/etc/homing/homing.toml"
    must in_it systemctl start homing
    wait_for "login at the proxy" login alice
    before=$(in_it systemctl show -P MainPID homing)
    nsenter -t "$init_pid" -n python3 "$here/hold.py" "$work/upgraded" > "$work/held" 2>&1 &
    loads=$!
    wait_for "sessions" grep -q "logged in" "$work/held"
}

# The sessions of hold_sessions must work when their first process has ended.
check_held_sessions() {
    wait_for "end of the old process" in_it test ! -e "/proc/$before"
    touch "$work/upgraded"
    wait "$loads" || fail "the upgrade has ended a session: $(cat "$work/held")"
    loads=
}

# The new process has no room below LimitDATA=, which `homing check` cannot see. A restart would leave the proxy down.
refuse_upgrade() {
    cp "$package" "$inside/root/homing.deb"
    must in_it dpkg -i /root/homing.deb > "$work/dpkg" 2>&1
    configure
    mkdir "$inside/etc/systemd/system/homing.service.d"
    printf '[Service]\nLimitDATA=128M\n' > "$inside/etc/systemd/system/homing.service.d/cap.conf"
    must in_it systemctl daemon-reload
    echo "sales alice" > "$inside/etc/homing/aliases"
    hold_sessions 'cores = 1' 'username_alias_file = "/etc/homing/aliases"'
    sed -i 's/^cores = 1$/cores = 40/' "$inside/etc/homing/homing.toml"
    must in_it homing check --can-start > "$work/check" 2>&1

    sed '1,/^%postun$/d' "$here/../../../dist/rpm/homing.spec" > "$inside/root/postun"
    for command in "dpkg -i /root/homing.deb" "sh /root/postun 1"; do
        must in_it sh -c "$command" > "$work/refusal" 2>&1
        grep -q "the cap is 128 MiB" "$work/refusal" || fail "$command gives no reason: $(cat "$work/refusal")"
        [ "$(in_it systemctl show -P MainPID homing)" = "$before" ] || fail "$command has restarted the proxy"
        must login alice
    done

    sed -i 's/^cores = 40$/cores = 1/' "$inside/etc/homing/homing.toml"
    must in_it sh -c "$(sed -n 's/.*, and run: //p' "$work/refusal")"
    check_held_sessions
}

# A site whose ring has no secret keeps the program of release 1, until it has the exception. COMMAND must pass meanwhile.
refuse_unprepared() {
    old=$(in_it homing --version)
    sed -i '1i director_servers = "127.0.0.1"' "$inside/etc/homing/homing.toml"
    printf '[[listener]]\ntype = "ring"\naddress = "127.0.0.1:9090"\n' >> "$inside/etc/homing/homing.toml"
    for _ in 1 2; do
        must_not in_it dpkg -i /root/homing.deb < /dev/null > "$work/refusal" 2>&1
        must grep -q "director_ring_tls_required = false" "$work/refusal"
        [ "$(in_it homing --version)" = "$old" ] || fail "an unprepared upgrade has replaced the program"
    done
    must "$@"
    sed -i '1i director_ring_tls_required = false' "$inside/etc/homing/homing.toml"
    must in_it dpkg --configure homing > "$work/dpkg" 2>&1
    [ "$(in_it homing --version)" != "$old" ] || fail "a prepared upgrade has kept the old program"
    must_not exists /usr/bin/homing.new
    must_not exists /usr/bin/homing.old
}

# The same without the released package: a script has the version of release 1.
refuse_unprepared_script() {
    rm "$inside/usr/bin/homing"
    printf '#!/bin/sh\necho homing 1.4.0\n' > "$inside/usr/bin/homing"
    chmod 755 "$inside/usr/bin/homing"
    must in_it systemctl stop homing
    must in_it systemctl enable homing 2>> "$work/console"
    refuse_unprepared exists /usr/bin/homing.new
}

serves_after_restart() {
    in_it systemctl daemon-reload
    must in_it systemctl restart homing
    wait_for "login after a restart" login alice
    must runs_installed_program
}

# Sessions at the proxy of a released package, with and without TLS, go on in the new program.
upgrade_released_proxy() {
    cp "$HOMING_RELEASED" "$inside/root/released.deb"
    must in_it dpkg -i /root/released.deb > "$work/dpkg" 2>&1
    configure
    hold_sessions
    cp "$package" "$inside/root/homing.deb"
    must in_it dpkg -i /root/homing.deb < /dev/null > "$work/dpkg" 2>&1
    check_held_sessions
    wait_logged homing "$(in_it homing --version) starts"
    say "$release: $(tail -n 1 "$work/held")"
    must in_it dpkg -i /root/released.deb > "$work/dpkg" 2>&1
    refuse_unprepared serves_after_restart
    wait_for "login after a prepared upgrade" login alice
}

# What a page says between two fences, or in quotes behind a step's number: page PAGE ARGUMENTS OF SED.
page() {
    name=$1
    shift
    sed "$@" "$manual/docs/$name"
}

# The first block of a kind in a section: block PAGE HEADING KIND.
block() {
    awk -v heading="## $2" -v fence="\`\`\`$3" '
        /^## / { here = $0 == heading }
        inside && $1 == "```" { exit }
        inside
        here && $1 == fence { inside = 1 }
    ' "$manual/docs/$1"
}

# The commands of systemd in the sentences of a section: steps PAGE HEADING.
steps() {
    awk -v heading="## $2" '/^## / { here = $0 == heading } here' "$manual/docs/$1" |
        grep -o '`systemctl [^`]*`' | tr -d '`'
}

# shellcheck source=tests/lab/packages/walk.sh
. "$here/walk.sh"
# shellcheck source=tests/lab/packages/site.sh
. "$here/site.sh"
# shellcheck source=tests/lab/packages/start.sh
. "$here/start.sh"
# shellcheck source=tests/lab/packages/tuning.sh
. "$here/tuning.sh"
# shellcheck source=tests/lab/packages/days.sh
. "$here/days.sh"
# shellcheck source=tests/lab/packages/checklist.sh
. "$here/checklist.sh"
# shellcheck source=tests/lab/packages/untidy.sh
. "$here/untidy.sh"

# The installed demo needs neither root nor the source.
run_demo() {
    must in_it setpriv --reuid nobody --regid nogroup --clear-groups homing demo --logins 10000 --users 1000 > "$work/demo"
}

remove_it() {
    must in_it dpkg -r homing > "$work/dpkg" 2>&1
    must_not active homing
    must_not exists /usr/bin/homing
    must_not exists /run/dovecot/login/director/auth
    must_not exists /run/dovecot/director-admin
    must exists /etc/homing/homing.toml
    must_not in_it sh -c 'grep -qsx homing /proc/[0-9]*/comm'
    must in_it dpkg -P homing > "$work/dpkg" 2>&1
    must_not exists /etc/homing
    must_not exists /var/lib/homing
    must active dovecot
}

# test_release RELEASE: in a process of its own.
test_release() {
    release=$1 work=
    trap halt EXIT
    trap 'exit 130' TERM HUP
    fresh_root "$release"
    boot
    upgrade_conffile
    install_it
    use_it
    use_stock
    restart_it
    upgrade_it
    kill_it
    die_in_upgrade
    change_hash
    take_ports
    as_dovecots_service
    run_demo
    remove_it
    halt
    boot
    refuse_upgrade
    refuse_unprepared_script
    halt
    if [ -n "${HOMING_RELEASED:-}" ]; then
        boot
        upgrade_released
        halt
        boot
        upgrade_released_proxy
        halt
    fi
    say "$release: ok"
}

scratch=$(mktemp -d) groups='' running=''
trap finish EXIT
trap 'exit 130' INT TERM HUP
mkdir "$scratch/cgroup"
mount -t cgroup2 cgroup2 "$scratch/cgroup"
# The groups of all hosts are below this one.
groups=$(mktemp -d "$scratch/cgroup/homing-test.XXXXXX")

for release in $releases; do
    case $release in
    start) test_start ;;
    tuning) test_tuning ;;
    untidy) test_untidy ;;
    ansible) test_ansible ;;
    days) test_days ;;
    checklist) test_checklist ;;
    walk | guide) test_guide "$release" ;;
    *) test_release "$release" ;;
    esac &
    running="$running $!"
done
tests=$running
# The ordinary days, the whole guide, the play and the checklist test the program, in whatever package.
if [ "$releases" = days ] || [ "$releases" = guide ] || [ "$releases" = ansible ] || [ "$releases" = checklist ]; then
    wait $tests
    running=
    exit
fi
# The program of the tests is not position-independent (.cargo/rustc.sh).
[ "${HOMING_PROFILE:-}" = debug ] && expected=hardening-no-pie || expected=
lintian --fail-on error,warning --tag-display-limit 0 ${expected:+--suppress-tags "$expected"} "$package" > "$scratch/lint" 2>&1 &
lint_pid=$!
running="$running $lint_pid"
for test in $tests; do
    wait "$test"
    running=${running#" $test"}
done
wait "$lint_pid" || {
    cat "$scratch/lint" >&2
    say "lintian finds faults in the package"
    exit 1
}
running=
