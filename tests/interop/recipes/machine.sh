#!/bin/sh
# machine.sh COMMAND...: runs COMMAND on a machine whose files it may change as the manual says. The caller has made
# namespaces for mounts, processes and the network. All changes end with them.
set -eu

mount --make-rprivate /
mount -t tmpfs -o mode=0755 tmpfs /run
for written in etc usr/local/sbin var/lib; do
    layer=/run/layers/$written
    mkdir -p "$layer/new" "$layer/work"
    mount -t overlay -o "lowerdir=/$written,upperdir=$layer/new,workdir=$layer/work" overlay "/$written"
done
# The account that the packages create.
sed -i -e '/^homing:/d' -e '$a homing:x:65534:65534::/nonexistent:/usr/sbin/nologin' /etc/passwd
ip link set lo up
# Without exec: this shell stays process 1, and reaps the orphans.
"$@"
