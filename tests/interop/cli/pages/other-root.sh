#!/bin/sh
# other-root.sh ROOT: puts the Dovecot of a root directory in the place of this machine's. It has its own files in
# /etc/dovecot, and this machine's processes, sockets and users. For start.sh, whose namespaces end with the test.
set -eu
root=$1

mkdir -p /run/layers/other/new /run/layers/other/work
mount -t overlay -o "lowerdir=$root,upperdir=/run/layers/other/new,workdir=/run/layers/other/work" overlay "$root"
mkdir -p "$root/etc/homing"
: >> "$root/etc/hosts"
mount -t proc proc "$root/proc"
for shared in run dev sys etc/homing etc/hosts etc/passwd etc/group; do
    mount --rbind "/$shared" "$root/$shared"
done
mount --bind "$root/etc/dovecot" /etc/dovecot

cat > /run/layers/enter << END
#!/bin/sh
exec chroot $root "\${0##*/}" "\$@"
END
chmod 755 /run/layers/enter
for program in /usr/bin/doveadm /usr/bin/doveconf /usr/sbin/dovecot; do
    mount --bind /run/layers/enter "$program"
done
