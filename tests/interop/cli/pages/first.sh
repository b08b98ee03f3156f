#!/bin/sh
# first.sh REPOSITORY: the first settings of the README as they stand, on the usual ports. Homing has a host of its own,
# with a cable to the backends. Ann logs in from this host, which is another one, and over IPv6. The machine is that of
# start.sh.
set -eu
repository=$1
unset HOMING_ADMIN_SOCKET

block() {
    awk '/^```toml/ { inside = 1; next } /^```/ && inside { exit } inside'
}

# start FILE: Homing with these settings, in a network of its own.
start() {
    unshare --net sh -c "ip link set lo up; exec homing run --cores 2 --config $1" > /run/first.log 2>&1 &
    proxy=$!
    until [ "$(cat /proc/$proxy/comm)" = homing ]; do sleep 0.1; done
}

log_in() {
    curl -s -k -g -m 20 -u ann:secret "$@" | grep -q INBOX
}

finish() {
    [ $? = 0 ] || cat /run/first.log >&2
    kill $proxy $cable 2> /dev/null || true
}

block < "$repository/README.md" > first.toml
# The backends get a self-signed certificate, as Debian's Dovecot has.
doveadm -c /etc/dovecot/backends.conf stop
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=backend \
    -keyout /run/backend.key -out /run/backend.pem 2> /dev/null
case $(dovecot --version) in
2.3*) printf 'ssl = yes\nssl_cert = </run/backend.pem\nssl_key = </run/backend.key\n' ;;
*) printf 'ssl = yes\nssl_server_cert_file = /run/backend.pem\nssl_server_key_file = /run/backend.key\n' ;;
esac >> /etc/dovecot/backends.conf
until dovecot -c /etc/dovecot/backends.conf > /dev/null 2>&1; do sleep 0.2; done
# This host has the addresses of the backends alone.
ip route del local 10.0.0.0/8 dev lo
for number in $(seq 11 30); do ip address replace "10.2.0.$number/32" dev lo; done
cable=
start first.toml
trap finish EXIT
python3 "$repository/tests/lab/packages/cable.py" $$ 10.2.0.1 $proxy 10.2.0.2 &
cable=$!
# Until there is a cable.
until nsenter -t $proxy -n homing backend trust -c first.toml --yes > /run/trust.log 2>&1; do sleep 0.2; done
# Until Homing listens, and has read the pins.
until log_in --ssl-reqd imap://10.2.0.2/; do sleep 0.2; done
# Without TLS no password passes.
if log_in imap://10.2.0.2/; then exit 1; fi
nsenter -t $proxy -n curl -s -k -g -m 20 -u ann:secret 'imaps://[::1]:993/' | grep -q INBOX
# Sessions that last are on both cores, and each gets its answers.
python3 - $proxy << 'END'
import imaplib, os, re, signal, sys, time
sessions = [imaplib.IMAP4_SSL("10.2.0.2", timeout=60) for _ in range(8)]
for session in sessions:
    session.login("ann", "secret")
for _ in range(200):
    os.kill(int(sys.argv[1]), signal.SIGUSR1)
    time.sleep(0.3)
    clients = dict(re.findall(r"mail-(\d): clients=(\d+)", open("/run/first.log").read()))
    if min(int(clients.get(core, 0)) for core in "01") >= 3:
        sys.exit(any(session.select()[0] != "OK" for session in sessions))
sys.exit(f"clients of each core: {clients}")
END
# The file has no admin listener, and this machine has a /run of its own.
nsenter -t $proxy -n homing -c first.toml user sessions --local > /dev/null
