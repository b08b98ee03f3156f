# shellcheck shell=sh disable=SC2016,SC2034,SC2154 # run.sh reads this file, and has the functions and variables
# The package on a host that has what sites have beside it, and the manual's play with a real Ansible.

# boot_with NAME PACKAGES: a host with these packages, in a process of its own.
boot_with() {
    work=
    trap halt EXIT
    trap 'exit 130' TERM HUP
    fresh_root bookworm
    make_layer "$1" "$2"
    host_root=$cache/$1-layer:$cache/mail-bookworm
    boot
    # sudo looks up the host's name.
    echo "127.0.0.1 localhost $(uname -n)" > "$inside/etc/hosts"
    cp "$package" "$inside/root/homing.deb"
}

# As for keepalived. The host's own /proc/sys is read-only.
allow_any_address() {
    for family in ipv4 ipv6; do
        must nsenter -t "$init_pid" -n sh -c "echo 1 > /proc/sys/net/$family/ip_nonlocal_bind"
    done
}

invocation() {
    in_it systemctl show -P InvocationID homing
}

# apt runs needrestart after each installation.
upgrade_beside_needrestart() {
    echo '$nrconf{restart} = "a";' > "$inside/etc/needrestart/conf.d/automatic.conf"
    started=$(invocation)
    must in_it apt-get install -y --reinstall --allow-downgrades /root/homing.deb > "$work/apt" 2>&1
    check_held_sessions
    grep -q 'systemctl restart homing.service' "$work/apt" || fail "needrestart has not looked: $(cat "$work/apt")"
    [ "$(invocation)" = "$started" ] || fail "needrestart has restarted the proxy"
}

# The control, and the restart that puts a changed unit in force.
restart_by_needrestart() {
    rm "$inside/etc/needrestart/conf.d/homing.conf"
    must in_it needrestart > "$work/needrestart" 2>&1
    [ "$(invocation)" != "$started" ] || fail "needrestart restarts nothing here: $(cat "$work/needrestart")"
}

name_operator() {
    must in_it useradd ann
    echo 'ann ALL=(ALL) NOPASSWD: ALL' > "$inside/etc/sudoers.d/ann"
    for command in "backend weight 127.0.0.11 50" "ban 192.0.2.7 --for 60" "user kick nobody" reload; do
        must in_it setpriv --reuid ann --regid ann --clear-groups sh -c "sudo homing $command" > "$work/said" 2>&1
        in_it homing events --commands | grep -qF "ann as root: $command" || fail "the event of $command lacks ann"
    done
    wait_logged homing "uid 0 (root), logged in as ann"
}

log_to_mail_log() {
    must login dora
    wait_for "login in mail.log" grep -qs 'homing.*user=<dora>' "$inside/var/log/mail.log"
    must_not grep -qs 'user=<dora>' "$inside/var/log/user.log"
}

has_ipv6_port() {
    ports | grep -qxF '[::]:1143'
}

join_ring() {
    must nsenter -t "$init_pid" -n ip address add 10.1.0.2/32 dev lo
    sed -i -e '1i proxies = "10.1.0.2"' -e '1i director_ring_tls_required = false' "$inside/etc/homing/homing.toml"
    printf '[[listener]]\ntype = "ring"\n' >> "$inside/etc/homing/homing.toml"
    must in_it timeout "$PATIENCE" systemctl restart homing
    wait_for "login at a member of a ring" login alice
}

# Only a copy may be in a folder that Homing's user cannot enter.
check_private_folders() {
    must in_it install -D /etc/homing/homing.toml /root/private/copy
    must in_it homing check -c /root/private/copy > "$work/check"
    must in_it chmod 700 /etc/homing
    must_not in_it homing check > "$work/check" 2>&1
    must grep -q "every reload and upgrade will fail" "$work/check"
    must in_it timeout "$PATIENCE" systemctl restart homing
    wait_for "login with a configuration that only root can read" login alice
}

test_untidy() {
    boot_with untidy "needrestart sudo rsyslog"
    cp "${HOMING_RELEASED:-$package}" "$inside/root/first.deb"
    must in_it dpkg -i /root/first.deb > "$work/dpkg" 2>&1
    configure
    allow_any_address
    hold_sessions '[[listener]]' 'type = "imap"' 'address = "[::]:1143"'
    upgrade_beside_needrestart
    name_operator
    log_to_mail_log
    restart_by_needrestart
    wait_for "IPv6 port" has_ipv6_port
    in_it systemctl show -P After homing | grep -qw remote-fs.target || fail "the unit does not wait for mounts"
    join_ring
    check_private_folders
    halt
    say "$release: ok"
}

# play CHANGES: the play succeeds, and changes so many things.
play() {
    in_it env -C /root ansible-playbook -i inventory homing.yml < /dev/null > "$work/play" 2>&1 ||
        fail "the play fails: $(cat "$work/play")"
    grep -q "changed=$1 " "$work/play" || fail "the play should change $1 things: $(cat "$work/play")"
}

add_listener() {
    printf '[[listener]]\ntype = "imap"\naddress = "127.0.0.1:%s"\n' "$@" >> "$inside/root/homing.toml.j2"
}

test_ansible() {
    boot_with ansible "ansible-core python3-apt"
    printf '[proxies]\nlocalhost ansible_connection=local ansible_become=false\n' > "$inside/root/inventory"
    python3 -B "$here/ansible_play.py" > "$inside/root/homing.yml"
    # `configure` edits the package's file, which the play replaces.
    install -D -m 644 /dev/null "$inside/etc/homing/homing.toml"
    configure
    rm -r "${inside:?}/etc/homing"
    printf '%s\n' 'backends = "127.0.0.11-127.0.0.13"' 'distinct_domainless_names = true' > "$inside/root/homing.toml.j2"
    add_listener 143 993
    play 4
    play 0
    before=$(in_it systemctl show -P MainPID homing)
    nsenter -t "$init_pid" -n python3 "$here/hold.py" "$work/upgraded" > "$work/held" 2>&1 &
    loads=$!
    wait_for "sessions" grep -q "logged in" "$work/held"

    sed -i '1i login_greeting = "Hello"' "$inside/root/homing.toml.j2"
    play 2
    in_it homing config show | grep -q Hello || fail "the play has not applied a setting"
    add_listener 1143
    play 3
    ports | grep -qxF 127.0.0.1:1143 || fail "the play has not opened a listener"
    play 0
    check_held_sessions

    sed -i '1i bakends = 1' "$inside/root/homing.toml.j2"
    must_not in_it env -C /root ansible-playbook -i inventory homing.yml < /dev/null > "$work/play" 2>&1
    must grep -q "Unknown setting: bakends" "$work/play"
    must_not grep -q bakends "$inside/etc/homing/homing.toml"
    halt
    say "$release: ok"
}
