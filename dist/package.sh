#!/bin/sh
# Packs what `dist/cargo.py build` has built: dist/package.sh deb|rpm [DIRECTORY]. The package ends up in
# DIRECTORY, target/packages without one, and its path is printed. It replaces that of another version.
# Needs Python, and debhelper or rpm.
#
#   HOMING              the program; without it that of cargo's profile HOMING_PROFILE, or target/dist/homing
#   LOADGEN             the load generator; without it the file loadgen beside the program
#   DEB_HOST_ARCH       with CARGO_BUILD_TARGET, as dist/for-arm64.sh sets them: a deb for that architecture
#   SOURCE_DATE_EPOCH   the time of the package and its files; that of dist/debian/changelog without it
set -eu
umask 022
cd "$(dirname "$0")/.."

kind=${1:-}
out=${2:-target/packages}
homing=${HOMING:-target/${CARGO_BUILD_TARGET:+$CARGO_BUILD_TARGET/}${HOMING_PROFILE:-dist}/homing}
loadgen=${LOADGEN:-$(dirname "$homing")/loadgen}
architecture=${DEB_HOST_ARCH:-}
work=target/package-$kind

fail() {
    echo "dist/package.sh: $*" >&2
    exit 1
}

need() {
    command -v "$1" > /dev/null || fail "$1 is missing: apt-get install $2"
}

# The program writes its own manual pages. One for another architecture needs an emulator for that.
run_homing() {
    ${HOMING_EMULATOR:+"$HOMING_EMULATOR"} "$homing" "$@"
}

[ "$kind" = deb ] || [ -z "$architecture" ] || fail "only a deb can be built for another architecture"
for program in "$homing" "$loadgen"; do
    [ -x "$program" ] || fail "no program in $program: run make $kind"
    grep -qF .dep-v0 "$program" ||
        echo "dist/package.sh: warning: $program has no list of its crates: build it with dist/cargo.py" >&2
done
version=$(run_homing --version | cut -d' ' -f2)
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(date -d "$(sed -n '/^ -- /{s/.*>  //p;q}' dist/debian/changelog)" +%s)}
export SOURCE_DATE_EPOCH

# Two runs would share the folders below.
mkdir -p target
exec 9> target/package.lock
flock 9

# What both kinds hold, in one place.
rm -rf "$work"
mkdir -p "$work/completions" "$work/loadgen" "$out"
cp "$homing" "$work/homing"
cp "$loadgen" "$work/homing-loadgen"
cp loadgen/README.md loadgen/*.svg "$work/loadgen"
cp -r README.md SECURITY.md CHANGELOG.md tuning.md LICENSE-MIT LICENSE-APACHE docs dist/*.toml \
    dist/homing.service dist/homing.sysusers dist/homing-upgrade dist/homing-upgrade.8 dist/dovecot dist/prometheus \
    dist/grafana dist/fail2ban dist/needrestart dist/check-upgrade "$work"
python3 dist/sbom.py > "$work/homing.cdx.json"
python3 dist/manual.py "$work/html"
# The modes of a checkout depend on a umask.
chmod -R u=rwX,go=rX "$work"
run_homing man "$work/man"
${HOMING_EMULATOR:+"$HOMING_EMULATOR"} "$loadgen" man "$work/man"
run_homing completions bash > "$work/completions/homing"
run_homing completions zsh > "$work/completions/_homing"
run_homing completions fish > "$work/completions/homing.fish"

case $kind in
deb)
    need dh debhelper
    cp -r dist/debian "$work/debian"
    cp dist/homing.service dist/homing.sysusers "$work/debian"
    mkdir -p "$work/debian/source"
    echo '3.0 (native)' > "$work/debian/source/format"
    # One place for the version: Cargo.toml. A package is native, so it has no revision.
    sed -i "1s/([^)]*)/($version)/" "$work/debian/changelog"
    architecture=${architecture:-$(dpkg --print-architecture)}
    (cd "$work" && dpkg-buildpackage --build=binary --no-sign --host-arch="$architecture" > ../package-deb.log 2>&1) ||
        fail "dpkg-buildpackage failed, see target/package-deb.log"
    package=homing_${version}_$architecture.deb
    rm -f "$out"/homing_*_"$architecture".deb
    mv "target/$package" "$out/"
    rm -f target/homing_"$version"_*.buildinfo target/homing_"$version"_*.changes
    ;;
rpm)
    need rpmbuild rpm
    rpmbuild -bb --quiet --define "_topdir $PWD/$work/rpm" --define "homing_version $version" \
        --define "homing_files $PWD/$work" dist/rpm/homing.spec > target/package-rpm.log 2>&1 ||
        fail "rpmbuild failed, see target/package-rpm.log"
    package=$(basename "$work"/rpm/RPMS/*/homing-"$version"-*.rpm)
    rm -f "$out"/homing-*.rpm
    mv "$work"/rpm/RPMS/*/"$package" "$out/"
    ;;
*)
    fail "deb or rpm?"
    ;;
esac
rm -rf "$work"
echo "$out/$package"
