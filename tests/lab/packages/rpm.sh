#!/bin/sh
# rpm.sh PACKAGE.rpm: what the RPM holds, unpacked by rpm into an empty directory. Its scripts need a system of its own
# kind, which is not to be had here; they are only parsed.
set -eu
package=$1
dir=$(mktemp -d)
# `homing check` looks whether the user who will run can read the settings.
chmod 755 "$dir"
trap 'rm -rf "$dir"' EXIT
fail() {
    echo "tests/lab/packages/rpm.sh: $*" >&2
    exit 1
}

rpm --root "$dir" --initdb
# An earlier package had the director's configuration as a file of its own. Nobody has changed it.
old=$(realpath "$(dirname "$0")/../../../dist/director.toml")
cat > "$dir/old.spec" << END
Name: homing
Version: 0.0.1
Release: 1
Summary: old
License: MIT
%description
%install
install -D -m 0644 $old %{buildroot}/etc/homing/homing.toml
%files
%config(noreplace) /etc/homing/homing.toml
END
rpmbuild -bb --quiet --define "_topdir $dir/old" "$dir/old.spec" > "$dir/log" 2>&1 || fail "$(cat "$dir/log")"
rpm --root "$dir" --install --nodeps "$dir"/old/RPMS/*/*.rpm
rpm --root "$dir" --upgrade --nodeps --noscripts "$package"
cmp "$old" "$dir/etc/homing/homing.toml" || fail "an upgrade has replaced the configuration"
for file in usr/bin/homing usr/share/homing/tier.toml usr/lib/systemd/system/homing.service usr/lib/sysusers.d/homing.conf \
    usr/bin/homing-loadgen usr/share/man/man1/homing-loadgen.1 usr/share/doc/homing/loadgen/README.md \
    usr/share/man/man1/homing-status.1 usr/share/doc/homing/README.md usr/share/homing/dovecot-2.3.conf \
    usr/share/homing/homing-alerts.yml usr/share/man/man8/homing-upgrade.8 usr/share/doc/homing/html/index.html \
    etc/needrestart/conf.d/homing.conf; do
    ls "$dir/$file" > /dev/null 2>&1 || ls "$dir/$file".gz > /dev/null || fail "no $file in the package"
done
# With the account that the package's scripts create.
{ cat /etc/passwd && echo 'homing:x:65533:65534::/:/usr/sbin/nologin'; } > "$dir/passwd"
unshare --mount sh -c 'mount --bind "$0/passwd" /etc/passwd && "$0/usr/bin/homing" check -c "$0/usr/share/homing/homing.toml"' \
    "$dir" || fail "the settings in the package are wrong"
/var/cache/homing/cyclonedx/bin/python "$(dirname "$0")/sbom.py" "$dir"
rpm -qp --configfiles "$package" | grep -qx /etc/homing/homing.toml || fail "settings would be overwritten in an upgrade"
rpm -qp --scripts "$package" > "$dir/scripts"
grep -q 'disable --now homing.service' "$dir/scripts" || fail "the service would outlive its removal"
rpm --root "$dir" --erase --noscripts homing
[ ! -e "$dir/usr/bin/homing" ] || fail "the program is still there after removal"
echo "tests/lab/packages/rpm.sh: ok"
