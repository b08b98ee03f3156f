# shellcheck shell=sh disable=SC2016,SC2030,SC2031,SC2034,SC2154 # run.sh reads this file, and has the functions and variables
# The hosts of docs/start, each under its own systemd and with nothing of Homing installed. The backends are Dovecot
# 2.3 and 2.4 with one mail directory. All other hosts have Postfix, HAProxy and Prometheus, which are not started.

CLIENT=192.0.2.50
SITE_PACKAGES="postfix haproxy prometheus nftables curl openssl ca-certificates"

# make_layer NAME PACKAGES [BEFORE [AFTER]]: these packages as a layer above a fresh Debian 12, with commands that run
# before and after their installation. Made once.
make_layer() (
    layer=$cache/$1-layer
    exec 8> "$layer.lock"
    flock 8
    [ "$(cat "$layer.complete" 2> /dev/null)" != "$2" ] || return 0
    rm -rf --one-file-system "$layer" "$layer.work"
    mkdir "$layer" "$layer.work" "$scratch/$1-layer"
    unshare --mount sh -ec '
        mount -t overlay -o "lowerdir=$1,upperdir=$2,workdir=$2.work" overlay "$3"
        mount --rbind /dev "$3/dev"
        mount --rbind /proc "$3/proc"
        cp /etc/resolv.conf /etc/hosts "$3/etc/"
        printf "#!/bin/sh\nexit 101\n" > "$3/usr/sbin/policy-rc.d"
        chmod 755 "$3/usr/sbin/policy-rc.d"
        chroot "$3" sh -ec "
            export DEBIAN_FRONTEND=noninteractive
            $5
            apt-get update -q
            apt-get install -q -y --no-install-recommends -o Dpkg::Options::=--force-unsafe-io $4
            $6
            rm -r /usr/sbin/policy-rc.d /var/lib/apt/lists/* /var/cache/apt/archives/*.deb"
    ' sh "$cache/mail-bookworm" "$layer" "$scratch/$1-layer" "$2" "${3:-}" "${4:-}" > "$layer.log" 2>&1 || {
        tail -n 20 "$layer.log" >&2
        say "these packages could not be installed: $2"
        exit 1
    }
    echo "$2" > "$layer.complete"
)

# What a fresh Debian 12 without Dovecot needs for the site.
make_site_layer() {
    make_layer site "$SITE_PACKAGES" '
        dpkg --purge $(dpkg-query -W -f "\${Package} " "dovecot-*")
        echo postfix postfix/mailname string mx.example.org | debconf-set-selections' '
        systemctl disable postfix haproxy prometheus
        postconf myhostname=mx.example.org mydestination='
}

# add_host ROOT ADDRESS: boots one. Its first process is $another.
add_host() {
    host_root=$1
    if [ -z "$work" ]; then
        boot
        another=$init_pid
    else
        boot_another
    fi
    cable="$cable $another $2"
    # There is no name server, for which Dovecot would wait.
    : > "/proc/$another/root/etc/resolv.conf"
    echo "127.0.0.1 localhost $(uname -n)" > "/proc/$another/root/etc/hosts"
}

address_of() {
    echo "$cable" | sed "s/.* $1 \([^ ]*\).*/\1/"
}

# add_accounts NAME...: system users at both backends, whose password is "secret". Debian's own settings serve them.
add_accounts() {
    hash=$(openssl passwd -1 secret)
    for name in "$@"; do
        next_uid=$((${next_uid:-2000} + 1))
        install -d -o "$next_uid" -g "$next_uid" "$HOST_MAIL/home/$name"
        for machine in $backend1 $backend2; do
            echo "$name:x:$next_uid:$next_uid::/srv/mail/home/$name:/usr/sbin/nologin" >> "/proc/$machine/root/etc/passwd"
            echo "$name:$hash:20000:0:99999:7:::" >> "/proc/$machine/root/etc/shadow"
        done
    done
}

# Debian's Dovecot with its own settings, as if the package for submission were not installed, and with shared INBOXes.
as_stock_backend() {
    install -d -m 2775 -g 8 "$HOST_MAIL/spool"
    must in_it sh -ec 'rm -r /var/mail /usr/share/dovecot/protocols.d/submissiond.protocol
        ln -s /srv/mail/spool /var/mail
        systemctl restart dovecot'
}

# as_backend VERSION: Debian's unit, a self-signed certificate, and users whose password is "secret".
as_backend() {
    cp "$here/site-$1.conf" "$inside/etc/dovecot/dovecot.conf"
    for user in ann@example.org bob@example.org cleo@example.net; do
        echo "$user:{PLAIN}secret:8:8::/srv/mail/$user"
    done > "$inside/etc/dovecot/users"
    # Only the pages give this user a home that works.
    echo 'health@example.org:{PLAIN}long-random-password:8:8::/nonexistent' >> "$inside/etc/dovecot/users"
    must in_it sh -ec "groupadd -o -g 8 vmail
        useradd -r -o -u 8 -g 8 vmail
        hostname backend${1#*.}
        echo 127.0.0.1 backend${1#*.} >> /etc/hosts
        openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=backend \
            -keyout /etc/dovecot/snakeoil.key -out /etc/dovecot/snakeoil.pem" 2> "$work/openssl"
    must in_it systemctl restart dovecot
}

# The certificate for mail.example.org is in root's home at the first proxy. Its CA stands for a public one.
issue_certificate() {
    key="-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2"
    must on "$proxy1" in_it sh -ec "cd
        openssl req -x509 $key -subj /CN=CA -keyout /tmp/ca.key -out /tmp/ca.pem
        openssl req -x509 $key -subj /CN=mail.example.org -CA /tmp/ca.pem -CAkey /tmp/ca.key \
            -addext subjectAltName=DNS:mail.example.org -addext basicConstraints=CA:FALSE -keyout mail.key -out mail.pem
    " 2> "$work/openssl"
    for machine in $proxy1 $proxy2 $proxy3 $mta $client; do
        cat "/proc/$proxy1/root/tmp/ca.pem" >> "/proc/$machine/root/etc/ssl/certs/ca-certificates.crt"
    done
    echo '10.4.0.2 mail.example.org' >> "/proc/$client/root/etc/hosts"
}

boot_site() {
    fresh_root bookworm
    make_site_layer
    fresh_root trixie
    cable='' plain=$cache/site-layer:$cache/mail-bookworm
    add_host "$plain" 10.1.0.2 && proxy1=$another
    add_host "$plain" 10.1.0.3 && proxy2=$another
    add_host "$plain" 10.1.0.4 && proxy3=$another
    add_host "$plain" 10.3.0.2 && mta=$another
    add_host "$plain" 10.4.0.2 && balancer=$another
    add_host "$plain" 10.5.0.2 && monitor=$another
    add_host "$plain" "$CLIENT" && client=$another
    install -d -o 8 -g 8 "$work/mail"
    export HOST_MAIL="$work/mail"
    add_host "$cache/mail-bookworm" 10.2.0.11 && backend1=$another
    add_host "$cache/mail-trixie" 10.2.0.12 && backend2=$another
    # shellcheck disable=SC2086 # a list of words
    RECORD=$work/wire lay_cable $cable
    for machine in $proxy1 $proxy2 $proxy3 $mta $balancer $monitor $client $backend1 $backend2; do
        for network in 10.0.0.0/8 192.0.2.0/24; do
            wait_for "a cable" nsenter -t "$machine" -n ip route replace "$network" dev cable 2> /dev/null
        done
    done
    for machine in $proxy1 $proxy2 $proxy3; do
        must_not on "$machine" exists /usr/sbin/dovecot
        cp "$package" "/proc/$machine/root/root/"
    done
    issue_certificate
}
