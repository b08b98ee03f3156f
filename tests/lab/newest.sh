#!/bin/sh
# The end-to-end tests with the newest Dovecot 2.4 in the place of Debian 13's: Debian's unstable branch in a root
# directory of its own, brought up to date at each run. As root, after tests/setup.sh.
#
#   tests/lab/newest.sh [ARG...]   to the test program; without any it runs every test that has a Dovecot 2.4 beside Homing
#
#   HOMING_DEBIAN_MIRROR   where debootstrap gets Debian from
set -eu
cd "$(dirname "$0")/../.."

CARGO=${CARGO:-cargo}
root=/var/cache/homing/sid
mirror=${HOMING_DEBIAN_MIRROR:-http://deb.debian.org/debian}
packages="dovecot-core dovecot-imapd dovecot-pop3d dovecot-lmtpd dovecot-submissiond dovecot-managesieved"

say() {
	echo "tests/lab/newest.sh: $*" >&2
}

in_root() {
	env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=/root LC_ALL=C.UTF-8 DEBIAN_FRONTEND=noninteractive \
		chroot "$root" "$@"
}

# Made beside its place and moved there when it is whole.
make_root() {
	rm -rf --one-file-system "$root.new"
	debootstrap --variant=minbase --include="$(echo "$packages" | tr ' ' ,)" sid "$root.new" "$mirror" >&2 || {
		say "debootstrap failed; see $root.new/debootstrap/debootstrap.log"
		exit 1
	}
	mv "$root.new" "$root"
}

update() {
	# No service starts in there.
	printf '#!/bin/sh\nexit 101\n' >"$root/usr/sbin/policy-rc.d"
	chmod 755 "$root/usr/sbin/policy-rc.d"
	# A mirror may stand still longer than Debian's lists are valid.
	# shellcheck disable=SC2086 # a list of words
	in_root apt-get -o Acquire::Check-Valid-Until=false update -q &&
		in_root apt-get install -q -y --no-install-recommends $packages &&
		in_root apt-get clean
}

[ "$(id -u)" = 0 ] || {
	say "this needs root"
	exit 1
}
[ -d "$root" ] || make_root
update >"$root.log" 2>&1 || {
	tail -n 20 "$root.log" >&2
	say "Dovecot in $root could not be brought up to date"
	exit 1
}
say "Dovecot $(in_root dovecot --version)"
[ $# -gt 0 ] || set -- 24 --skip dovecot23 --skip process:: --skip library::
HOMING_DOVECOT_24=$root exec $CARGO test --workspace --features interop --test integration -- --test-threads="${THREADS:-8}" "$@"
