# shellcheck shell=sh disable=SC2154 # a part of run.sh, with its variables
# The commands of tuning.md for the load generator, from the installed package: before Dovecot, then before the mocks.

# sized_down HEADING: the commands of a section, for 20 clients and the addresses of this machine. The search ends at a
# low rate, and not where a busy machine gets slow.
sized_down() {
    awk -v heading="$1" '/^##/ { here = index($0, heading) } /^```/ { inside = !inside; next } here && inside' \
        "$here/../../../tuning.md" |
        sed -E -e 's/proxy\.example/127.0.0.1/; s/10\.2\.1\./127.2.1./g; s/10\.3\.0\./127.3.0./; s/\b(5000|30000|200) /20 /g' \
            -e 's/--(storm|watch|seconds|hold) [1-9][0-9]*/--\1 0.5/g; s/--chatty 300/--chatty 3/; s/--threads 4/--threads 2/' \
            -e 's/--backoff-max 2/--backoff 0.1 --backoff-max 0.1/; s/p99>30s/p99>90s/' \
            -e 's/--rate 100 /--rate 4 /; s/p99>1s/rate>12/' \
            -e 's|ssh mail1 systemctl kill dovecot|systemctl restart dovecot-backends; sh all-back|' \
            -e 's/--control mocks.sock$/& > mocks.log 2>\&1 \& until grep -qs ready mocks.log; do sleep 0.1; done/'
}

# proxy_before BACKENDS [TABLES]
proxy_before() {
    cat > "$inside/etc/homing/homing.toml" << END
director_mail_servers = "$1"
distinct_domainless_names = true
user = "homing"
ssl_server_cert_file = "/etc/homing/cert.pem"
ssl_server_key_file = "/etc/homing/key.pem"

[[listener]]
type = "imap"
address = "127.0.0.1:993"
${2:-}
END
    must in_it systemctl stop homing
    in_it rm -rf /var/lib/homing
    must in_it systemctl start homing
}

# follow HEADING PATTERN: the commands succeed, and print this.
follow() {
    sized_down "$1" > "$inside/root/steps"
    in_it env -C /root H="$(in_it systemctl show -P MainPID homing)" timeout 300 sh -ex steps > "$work/steps" 2>&1 ||
        fail "tuning.md, $1: $(tail -n 40 "$work/steps")"
    grep -q "$2" "$work/steps" || fail "tuning.md, $1: no '$2' in $(cat "$work/steps")"
}

test_tuning() {
    # shellcheck disable=SC2034 # for boot
    host_root=$cache/mail-bookworm work=
    trap halt EXIT
    trap 'exit 130' TERM HUP
    fresh_root bookworm
    boot
    install_it
    must exists /usr/share/man/man1/homing-loadgen.1.gz
    must exists /usr/share/doc/homing/loadgen/README.md
    configure
    must openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=proxy \
        -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE \
        -keyout "$inside/etc/homing/key.pem" -out "$inside/etc/homing/cert.pem" 2>> "$work/console"
    cp "$inside/etc/homing/cert.pem" "$inside/root/ca.pem"
    seq -f 'user%g:any' 20 > "$inside/root/users.txt"
    # The watch lasts as long as its command.
    cat > "$inside/root/all-back" << 'END'
for _ in $(seq 300); do
    [ "$(doveadm -c /etc/dovecot/backends.conf who -1 | grep -c '^user[0-9]')" != 20 ] || break
    sleep 0.2
done
sleep 1
END
    proxy_before 127.0.0.11-127.0.0.13 '[[listener]]
type = "lmtp"
address = "127.0.0.1:24"
allow = "127.0.0.1"'
    follow 'Measure your own tier' '20 at a time, 0 lost'
    follow 'Measure a failover' '20, of whom 0 never got back'
    proxy_before 127.2.1.1-127.2.1.200
    follow 'Without real backends' 'on_two_backends=0'
    halt
    say "$release: ok"
}
