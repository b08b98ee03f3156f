#!/bin/sh
# start.sh REPOSITORY PROGRAMS ROOT COMMAND...: runs COMMAND on the machine that the pages speak of. Its addresses are those
# of the pages, Homing runs with /etc/homing/homing.toml, and ann has a session. ROOT is a root directory with the Dovecot
# that the machine is to have. The caller has made namespaces for mounts, processes and the network; all of it ends with
# them.
set -eu
repository=$1 programs=$2 root=$3
shift 3
conf=$repository/tests/interop/cli/pages

mount --make-rprivate /
mount -t tmpfs -o mode=0755 tmpfs /run
mkdir /run/here /run/backends
mkdir -m 777 /run/mail /run/state
# What is written there is gone with the namespace.
for written in etc root usr/bin usr/share; do
    mkdir -p "/run/layers/$written/new" "/run/layers/$written/work"
    mount -t overlay -o "lowerdir=/$written,upperdir=/run/layers/$written/new,workdir=/run/layers/$written/work" overlay "/$written"
done
# The account that the packages create.
sed -i -e '/^homing:/d' -e '$a homing:x:65534:65534::/nonexistent:/usr/sbin/nologin' /etc/passwd
# As `cargo install` leaves the program for root, whose home is another.
mkdir -p /etc/homing /run/here/target/release
[ "$root" = / ] || sh "$conf/other-root.sh" "$root"
version=$(dovecot --version | cut -d. -f1,2)
ln -s "$programs/homing" /run/here/target/release/
ln -sf "$programs/loadgen" /usr/bin/homing-loadgen
export HOME=/root
ip link set lo up
ip route add local 10.0.0.0/8 dev lo
# The backends that the pages add have no TLS, so Homing must see that they are at this machine.
for number in 21 31; do ip address add "10.2.0.$number/32" dev lo; done
echo '10.1.0.2 proxy.example proxy1.example proxy2.example' >> /etc/hosts

# A certificate by an authority of its own.
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=ca \
    -keyout /run/ca.key -out /run/here/ca.pem
openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=proxy.example -keyout /etc/homing/key.pem -out /run/request
printf 'subjectAltName=DNS:proxy.example,DNS:proxy1.example,DNS:proxy2.example,IP:10.1.0.2\n' > /run/names
openssl x509 -req -in /run/request -CA /run/here/ca.pem -CAkey /run/ca.key -CAcreateserial -days 2 -extfile /run/names \
    -out /etc/homing/cert.pem
# The tokens of docs/operate/monitoring.md, of which alice has ours.
digest=$(printf %s "$TOKEN" | sha256sum | cut -d' ' -f1)
sed -n '/^# name  *role/,/^```/p' "$repository/docs/operate/monitoring.md" | grep -v '```' |
    sed "s/6f1c…/$(openssl rand -hex 32)/; s/sha256:9f86d0818…/sha256:$digest/" > /etc/homing/tokens
chgrp dovecot /etc/homing/*
chmod 640 /etc/homing/*

cp "$conf/homing.toml" /etc/homing/
cp "$conf/proxy-$version.conf" /etc/dovecot/proxy.conf
cp "$conf/backends-$version.conf" /etc/dovecot/backends.conf
cp "$repository/dist/dovecot/dovecot-$version.conf" /etc/dovecot/
for user in ann alice alice@example.org $(seq 1 20); do
    echo "$user:secret:1000:1000::/nowhere::proxy=y" >> /etc/dovecot/users
    echo "$user:secret" >> /run/here/users.txt
done
# What is migrated: its master is not started, only read. 2.4 has no director.
for part in proxy director; do
    part=$repository/tests/lab/packages/$part-$version.conf
    [ ! -e "$part" ] || sed '/^!include/d' "$part"
done > /etc/dovecot/dovecot.conf
dovecot -c /etc/dovecot/backends.conf
dovecot -c /etc/dovecot/proxy.conf
chrony=/var/cache/homing/chrony
PATH=$programs:$chrony/usr/sbin:$chrony/usr/bin:$PATH
export PATH
homing run --config /etc/homing/homing.toml > /run/homing.log 2>&1 &
cd /run/here
exec "$@"
