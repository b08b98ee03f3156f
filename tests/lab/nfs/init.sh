#!/bin/sh
# The first process of a backend: networks, NFS mounts, a shell for the test, Dovecot.
# The kernel's command line sets NAME, MAIL_ADDRESS, GATEWAY, STORAGE_ADDRESS and SHELL_PORT.
set -eu
export PATH=/bin:/usr/bin:/usr/sbin

mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t devtmpfs devtmpfs /dev
chmod 1777 /tmp
for module in virtio_pci virtio_net nfsv3 nfsv4; do
	modprobe $module
done

hostname "$NAME"
echo "127.0.0.1 localhost $NAME" >/etc/hosts
ip address add "$MAIL_ADDRESS/24" dev eth0
ip address add "$STORAGE_ADDRESS/24" dev eth1
for link in lo eth0 eth1; do
	ip link set $link up
done
ip route add default via "$GATEWAY"

# There is no mount.nfs here, which would add these options.
while read -r source directory _ options _; do
	case $options in
	*vers=3*) transport=proto=tcp,mountproto=tcp ;;
	*) transport=clientaddr=$STORAGE_ADDRESS ;;
	esac
	mkdir -p "$directory"
	mount -t nfs -o "$options,$transport,addr=${source%%:*}" "$source" "$directory"
done </etc/fstab
grep nfs /proc/mounts

nc -ll -p "$SHELL_PORT" -e /bin/sh &
exec dovecot -F
