#!/bin/sh
# Times the README's two commands as a newcomer runs them: tests/lab/newcomer.sh [COMMIT]
#
# They run in a fresh clone of that commit or the last one, as a user without root, and with a PATH that has only Rust, a
# C compiler and the tools of a base system.
#
# Needs root to become that user. The crates come from this machine's cargo, so nothing is downloaded twice.
set -eu

[ "${1:-}" = inside ] || exec unshare --mount sh "$0" inside "${1:-HEAD}"
cd "$(dirname "$0")/../.."

# No account has this number.
user=61234
# Of coreutils, but for the first line.
tools="sh bash cc gcc c++ as ld ar getconf grep sed awk kill flock prlimit taskset
    basename cat chmod cp cut date dirname echo env false head id ls mkdir mktemp mv printf rm seq sleep sort stat tail
    test timeout touch tr true uname uniq wc"

home=$(mktemp -d)
trap 'umount "$home/rust"; rm -rf --one-file-system "$home"' EXIT
trap 'exit 130' INT TERM

git clone --quiet --no-hardlinks . "$home/homing"
git -C "$home/homing" checkout --quiet --detach "$(git rev-parse "$2")"
cargo fetch --locked --manifest-path "$home/homing/Cargo.toml"
cargo_home=${CARGO_HOME:-$HOME/.cargo}
mkdir "$home/bin" "$home/rust" "$home/.cargo"
cp -a "$cargo_home/registry" "$home/.cargo/"
[ ! -e "$cargo_home/config.toml" ] || cp "$cargo_home/config.toml" "$home/.cargo/"
for tool in $tools; do
    ln -s "$(PATH=/usr/bin:/bin which "$tool")" "$home/bin/$tool"
done
chown -R -h "$user:$user" "$home"
# The toolchain may be in a directory that only root can enter.
mount --bind "$(rustc --print sysroot)" "$home/rust"

timed() {
    begin=$(date +%s)
    prlimit --nofile=1024: setpriv --reuid "$user" --regid "$user" --clear-groups \
        env -i HOME="$home" PATH="$home/rust/bin:$home/bin" CARGO_NET_OFFLINE=true "$@"
    awk -v seconds=$(($(date +%s) - begin)) -v command="$*" \
        'BEGIN { printf "%s has passed in %.1f minutes\n", command, seconds / 60 }' >> "$home/times"
}

cd "$home/homing"
timed cargo run --release -- demo
timed cargo test --workspace --no-fail-fast
cat "$home/times"
