#!/bin/sh
# The first process of a guest: file systems, limits, a network, and a shell for each connection of the host.
# The kernel's command line sets ADDRESS and SHELL_PORT.
set -eu

/bin/busybox --install -s /bin
export PATH=/bin
mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t devtmpfs devtmpfs /dev
mount -t cgroup2 cgroup2 /sys/fs/cgroup
chmod 1777 /tmp /var/tmp
depmod
for module in virtio_pci virtio_net; do
	# One that is part of the kernel has no file.
	modprobe $module 2>/dev/null || true
done

hostname guest
echo "127.0.0.1 localhost guest" >/etc/hosts
ip address add "$ADDRESS/24" dev eth0
ip link set lo up
ip link set eth0 up
sysctl -qw fs.nr_open=16000000 fs.file-max=32000000
# shellcheck disable=SC3045 # BusyBox has both options. The second is LimitMEMLOCK= of the unit.
ulimit -n 16000000 && ulimit -l 65536

exec nc -ll -p "$SHELL_PORT" -e /bin/sh
