#!/bin/sh
# Unpacks what the emulated machines of `make test-platforms` and `make bench-scale` need, beside the system. Needs root
# on Debian 12 for amd64. Safe to run again.
#
#   tests/lab/guests/setup.sh SYSTEM...
#
# A SYSTEM is a release of Debian and an architecture, such as trixie-amd64. HOMING_DEBIAN_MIRROR names another mirror.
set -eu

guests=/var/cache/homing/guests
mirror=${HOMING_DEBIAN_MIRROR:-http://deb.debian.org/debian}
emulator="qemu-system-x86 qemu-system-arm qemu-system-data seabios"

fail() {
	echo "tests/lab/guests/setup.sh: $*" >&2
	exit 1
}

# extract DIRECTORY: the packages that were downloaded into it. The marker is written last.
extract() {
	for package in "$1"/*.deb; do
		dpkg -x "$package" "$1"
		rm "$package"
	done
	touch "$1/complete"
}

make_emulator() {
	apt-get update -q
	# shellcheck disable=SC2086 # a list of words
	dependencies=$(apt-get install -s --no-install-recommends $emulator | awk '/^Inst/ { print $2 }')
	# shellcheck disable=SC2086 # lists of words
	(cd "$1" && apt-get download -q $emulator $dependencies) || fail "apt-get could not download $emulator"
	extract "$1"
}

# make_system DIRECTORY RELEASE ARCHITECTURE: kernel, BusyBox and C library, by an apt that leaves this machine's alone.
make_system() {
	state=$1/apt
	mkdir -p "$state/lists/partial" "$state/empty"
	touch "$state/status"
	echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror $2 main" >"$state/sources.list"
	cat >"$state/apt.conf" <<-END
		Dir::Etc::SourceList "$state/sources.list";
		Dir::Etc::SourceParts "$state/empty";
		Dir::State::Lists "$state/lists";
		Dir::State::Status "$state/status";
		Dir::Cache "$state";
		APT::Architecture "$3";
		APT::Architectures { "$3"; };
		APT::Sandbox::User "root";
		Acquire::Languages "none";
	END
	apt-get -c "$state/apt.conf" update -q --error-on=any || fail "$mirror has no $2 for $3"
	kernel=$(apt-cache -c "$state/apt.conf" depends "linux-image-cloud-$3" | awk '/Depends: linux-image/ { print $2 }')
	(cd "$1" && apt-get -c "$state/apt.conf" download -q "$kernel" busybox-static libc6 libgcc-s1) ||
		fail "apt-get could not download the kernel of $2 for $3"
	rm -r "$state"
	extract "$1"
}

[ "$(id -u)" = 0 ] || fail "this needs root"
mkdir -p "$guests"
exec 9>"$guests/lock"
flock 9
for part in emulator "$@"; do
	directory=$guests/$part
	[ ! -e "$directory/complete" ] || continue
	case $part in
	emulator | [a-z]*-amd64 | [a-z]*-arm64) ;;
	*) fail "$part is no system: name one such as trixie-amd64" ;;
	esac
	rm -rf "$directory"
	mkdir "$directory"
	case $part in
	emulator) make_emulator "$directory" ;;
	*) make_system "$directory" "${part%-*}" "${part#*-}" ;;
	esac
done
