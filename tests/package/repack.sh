#!/bin/bash
# repack.sh BUILD DIRECTORY [portable] - makes the Debian packages of a build's checkout in DIRECTORY, from the objects
# that the build has already. With `portable` they are those of a release, with its archive. Only the compiler's flags
# and the missing HTML manual differ from packaging/release.sh.
# Needs root. It works on an overlay, so the checkout and the build stay as they are.
set -eu -o pipefail
[ -n "${REPACK_HAS_NAMESPACE:-}" ] || REPACK_HAS_NAMESPACE=1 exec unshare --mount "$0" "$@"
build=$(realpath "$1") out=$(realpath "$2") portable=${3:-}
source=$(jq -r .directories.source "$build/meson-info/meson-info.json")
[[ $build == "$source"/* ]] || { echo "repack.sh: $build is not inside its checkout, $source" >&2; exit 1; }
[[ $out != "$source"/* ]] || { echo "repack.sh: $out is inside the checkout, which the overlay hides" >&2; exit 1; }
work=$out/work
mkdir "$work"
mount -t tmpfs tmpfs "$work"
mkdir "$work"/{upper,scratch,source}
mount -t overlay -o "lowerdir=$source,upperdir=$work/upper,workdir=$work/scratch" overlay "$work/source"
mount --bind "$work/source" "$source" # meson knows only that path
cd "$work/source"

meson setup --reconfigure "$build" "$source" --prefix=/usr -Dtests=false -Dstrip=true -Dcsi=enabled \
    -Dunitdir="$(pkgconf --variable=systemdsystemunitdir systemd)" ${portable:+-Dportable=true}
ninja -C "$build" --quiet
rm -rf build-debian
ln -s "$build" build-debian
printf '%s\n' kvfs kvfs-csi >debian/debhelper-build-stamp # dh then skips its own build
DEB_BUILD_PROFILES="nocheck ${portable:+pkg.kvfs.portable}" DEB_BUILD_OPTIONS="nocheck nostrip" \
    DEB_RULES_REQUIRES_ROOT=no DPKG_DEB_COMPRESSOR_TYPE=none debian/rules binary
cp ../*.deb "$out"
[ -z "$portable" ] || packaging/portable/archive.sh "$out" ../kvfs_*.deb ../kvfs-csi_*.deb
