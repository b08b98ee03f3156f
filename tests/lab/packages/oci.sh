#!/bin/sh
# The image of dist/oci/Containerfile, built and started. Its base images are fresh Debians, one with the Rust of this
# machine: no registry is asked. Needs root, debootstrap, and podman and buildah, which it installs.
#
# The build begins with what `make deb` has left in target/, and writes elsewhere. Only the fresh Debians
# are kept. With the argument `release` the image is that of `make release`, whose files are checked too.
set -eu

# All mounts and processes end with this script.
[ "${1:-}" = inside ] || exec unshare --mount --pid --fork --kill-child --mount-proc sh "$0" inside "$@"

cache=/var/cache/homing
mirror=${HOMING_DEBIAN_MIRROR:-http://deb.debian.org/debian}
# Seconds: for a step of the build, and for a start or an end.
BUILD=3600
PATIENCE=60

cd "$(dirname "$0")/../../.."
work=$(mktemp -d)
container=

finish() {
    # With it ends its child, the first process of the container.
    [ -z "$container" ] || kill -KILL "$container" 2> /dev/null || true
    rm -rf --one-file-system "$work"
}
trap finish EXIT
trap 'exit 1' INT TERM HUP

fail() {
    tail -n 40 "$work/log" >&2
    echo "tests/lab/packages/oci.sh: $*" >&2
    exit 1
}

# Where podman and buildah keep images, and what podman lets the build see. Cargo takes what is built already only
# where its own directory and the compiler's profile have the same paths.
configure() {
    cargo=${CARGO_HOME:-$HOME/.cargo}
    cat > "$work/storage.conf" << END
[storage]
driver = "vfs"
graphroot = "$work/images"
runroot = "$work/run"
END
    cat > "$work/containers.conf" << END
[containers]
volumes = ["$PWD/target:$PWD/target:O", "$(rustc --print sysroot):/rust:ro", "$cargo:$cargo:O"]
[engine]
cgroup_manager = "cgroupfs"
events_logger = "none"
tmp_dir = "$work/libpod"
END
    export CONTAINERS_STORAGE_CONF="$work/storage.conf" CONTAINERS_CONF="$work/containers.conf"
    # With a layer for each step there would be a whole copy for each on disk.
    export BUILDAH_ISOLATION=chroot BUILDAH_LAYERS=false
}

images() {
    timeout --foreground "$BUILD" buildah "$@" 2>> "$work/log" || fail "failed: buildah $1"
}

# base NAME PACKAGES IMAGE [SETTING...]: a fresh Debian 12, as the image that the Containerfile names.
base() {
    root=$cache/image-$1
    image=$3
    if [ ! -e "$root" ]; then
        rm -rf --one-file-system "$root.new"
        timeout --foreground "$BUILD" \
            debootstrap --variant=minbase --include="$2" bookworm "$root.new" "$mirror" >> "$work/log" 2>&1 ||
            fail "debootstrap failed; another mirror: HOMING_DEBIAN_MIRROR=http://…"
        rm -rf "$root.new/var/cache/apt/archives" "$root.new/var/lib/apt/lists"
        mv "$root.new" "$root"
    fi
    shift 3
    made=$(images from scratch)
    images add -q "$made" "$root" / >> "$work/log"
    images config "$@" "$made"
    images commit -q --rm "$made" "$image" >> "$work/log"
}

# Afterwards the image `homing` is the one of the release's archive.
release() {
    timeout --foreground "$BUILD" make release >> "$work/log" 2>&1 || fail "failed: make release"
    released=$(target/dist/homing --version)
    version=$(echo "$released" | cut -d ' ' -f 2)
    files=target/homing-$version
    (cd "$files" && sha256sum --check SHA256SUMS) > "$work/sums" || fail "the checksums are wrong"
    for ending in .deb .rpm .oci.tar .tgz .cdx.json -manual.tar.gz; do
        grep -qF -- "$ending: OK" "$work/sums" || fail "the release has no $ending"
    done
    helm lint --strict "$files/homing-$version.tgz" --set backends.service=dovecot >> "$work/log" || fail "a bad chart"
    images rmi homing "homing:$version" >> "$work/log"
    images tag "$(images pull -q "oci-archive:$files/homing-$version.oci.tar")" homing
}

within_patience() {
    end=$(($(date +%s) + PATIENCE))
    until "$@"; do
        [ "$(date +%s)" -lt "$end" ] || fail "not within $PATIENCE s: $*"
        sleep 0.2
    done
}

try() {
    timeout --foreground -s KILL "$PATIENCE" "$@"
}

answers() {
    first=$(tr -d ' ' < "/proc/$container/task/$container/children") && [ -n "$first" ] &&
        env -u HOMING_ADMIN_SOCKET \
            nsenter -t "$first" --mount --pid --net --root --wd /usr/bin/homing status >> "$work/log" 2>&1
}

has_ended() {
    [ ! -e "/proc/$first" ]
}

if ! { command -v buildah && command -v podman; } > /dev/null; then
    export DEBIAN_FRONTEND=noninteractive
    had_podman=$(command -v podman || true)
    apt-get update -q
    apt-get install -q -y --no-install-recommends --no-remove buildah podman
    # This machine did not ask for its services.
    [ -n "$had_podman" ] || systemctl disable --now podman.socket podman.service podman-restart.service \
        podman-auto-update.service podman-auto-update.timer || true
fi
configure
base debian passwd docker.io/library/debian:12-slim --cmd bash
base rust-python build-essential,ca-certificates,python3 "$(awk '/ AS build$/ { print $2 }' dist/oci/Containerfile)" \
    --env PATH=/rust/bin:/usr/sbin:/usr/bin:/sbin:/bin --env CARGO_HOME="$cargo" \
    --env CARGO_NET_OFFLINE=true --env CARGO_BUILD_BUILD_DIR="$PWD/target"
if [ "${2:-}" = release ]; then
    release
else
    timeout --foreground "$BUILD" \
        podman build -f dist/oci/Containerfile -t homing . >> "$work/log" 2>&1 || fail "failed: podman build"
fi

# A container as the comment in the file has it, with a directory for the state, and without Dovecot.
made=$(images from --pull=never homing)
root=$(images mount "$made")
"$cache/cyclonedx/bin/python" tests/lab/packages/sbom.py "$root"
chroot "$root" homing-loadgen --version >> "$work/log" || fail "the load generator does not run"
mkdir -p "$root/var/lib/homing"
settings=$(images inspect --type image --format \
    '{{range .OCIv1.Config.Env}}{{.}} {{end}}{{range .OCIv1.Config.Entrypoint}}{{.}} {{end}}' homing)
command=$(images inspect --type image --format '{{range .OCIv1.Config.Cmd}}{{.}} {{end}}' homing)
# shellcheck disable=SC2086 # lists of words
set -- unshare --mount --pid --net --ipc --uts --fork --kill-child --root="$root" --mount-proc env -i $settings
try "$@" --version | grep -F "${released:-homing}" || fail "another version, or none"
try "$@" check || fail "the settings in the image are wrong"
cat > "$root/etc/homing/https.toml" << 'END'
director_mail_servers = "10.2.0.11"
mail_auth = "https://10.2.0.2/mail"
[[listener]]
type = "imap"
address = "127.0.0.1:143"
END
try "$@" check -c /etc/homing/https.toml >> "$work/log" 2>&1 ||
    fail "an auth server by https:// is not possible in the image"
# shellcheck disable=SC2086 # a list of words
"$@" $command >> "$work/log" 2>&1 &
container=$!
within_patience answers
kill -TERM "$first"
within_patience has_ended
wait "$container" || fail "the container has ended with $?"
container=
[ -s "$root/var/lib/homing/state" ] || fail "no state is kept"
echo "tests/lab/packages/oci.sh: ok"
