#!/bin/sh
# Builds all files of a release into target/homing-VERSION: deb, rpm, image, chart, manual, SBOM and their checksums.
# `make release` runs it after the packages. Needs git, podman and helm.
set -eu
umask 022
cd "$(dirname "$0")/.."

fail() {
    echo "dist/release.sh: $*" >&2
    exit 1
}

for program in git podman helm; do
    command -v "$program" > /dev/null || fail "$program is missing: install it"
done
[ -z "$(git status --porcelain)" ] ||
    fail "the files would name a commit that they are not built from: commit your changes"
[ "${HOMING_PROFILE:-dist}" = dist ] || fail "a release is built with the profile dist: unset HOMING_PROFILE"
inputs=$(dist/cargo.py --pgo-inputs)
# An urgent release must not wait for a new profile.
[ "$inputs" = "$(cat dist/pgo/inputs.txt)" ] ||
    echo "dist/release.sh: warning: dist/pgo is for another build, so this release is slower: run make pgo" >&2
rust=$(echo "$inputs" | sed 's/^Rust \([^,]*\),.*/\1/')
grep -qF "/rust:$rust-" dist/oci/Containerfile || fail "set the tag of rust in dist/oci/Containerfile to $rust"
[ "${1:-}" != --check ] || exit 0

commit=$(git rev-parse HEAD | cut -c 1-8)
name=$(target/dist/homing --version)
version=$(echo "$name" | cut -d ' ' -f 2)
[ "$name" = "homing $version ($commit)" ] || fail "target/dist/homing is $name, not of $commit: run make release"
for key in version appVersion; do
    grep -qx "$key: $version" dist/helm/homing/Chart.yaml || fail "set $key in dist/helm/homing/Chart.yaml to $version"
done
grep -qx "## $version" CHANGELOG.md || fail "CHANGELOG.md has no section $version"

out=target/homing-$version
rm -rf "$out"
mkdir "$out"
cp target/packages/homing_"$version"_*.deb target/packages/homing-"$version"-*.rpm "$out"
make oci
podman tag homing "homing:$version"
podman save --quiet --format oci-archive --output "$out/homing-$version.oci.tar" "homing:$version"
helm package dist/helm/homing --destination "$out"
python3 dist/sbom.py > "$out/homing-$version.cdx.json"
dist/manual.py "$out/manual"
tar -czf "$out/homing-$version-manual.tar.gz" -C "$out" --owner=0 --group=0 --remove-files manual
(cd "$out" && sha256sum homing* > SHA256SUMS)
ls -l "$out"
