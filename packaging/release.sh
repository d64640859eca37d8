#!/bin/bash
# release.sh DIRECTORY [TAG] - builds the files of a release from the current commit, in a new DIRECTORY:
# the packages and the archive for each of ARCHITECTURES (default: amd64 arm64), the sources of kvfs and of the
# linked libfuse, and SHA256SUMS. TAG must be v and the version.
# Needs root, git and mmdebstrap. Each architecture is built from the source archive, in its own chroot of Debian 12.
set -eu -o pipefail

fail() {
    echo "release.sh: $*" >&2
    exit 1
}

[[ $# == [12] && $1 != -* ]] || { echo "usage: packaging/release.sh DIRECTORY [TAG]" >&2; exit 2; }
out=$(realpath -m "$1")
cd "$(dirname "$(realpath "$0")")/.."
version=$(sed -n 's/^#define KVFS_VERSION "\(.*\)"/\1/p' common/proto/version.h)

[ "${2:-v$version}" = "v$version" ] || fail "the tag is $2, but common/proto/version.h has $version"
[[ $(head -n 1 debian/changelog) == "kvfs ($version) "* ]] || fail "debian/changelog does not begin with $version"
[ "$(grep -m 1 '^## ' CHANGELOG.md)" = "## $version" ] || fail "CHANGELOG.md does not begin with $version"
git diff --quiet HEAD || fail "the release would lack your uncommitted changes"
[ ! -e "$out" ] || fail "$out exists"
[ "$(id -u)" = 0 ] || fail "the chroots need root"
command -v mmdebstrap >/dev/null || fail "please install mmdebstrap"

# Reads the source archive from stdin, and writes a tar archive of that architecture's files to stdout.
build_for() {
    local architecture=$1 profiles=nocheck,pkg.kvfs.portable
    [ "$architecture" = "$(dpkg --print-architecture)" ] || profiles+=,cross
    # shellcheck disable=SC2016 # the inner shell expands them
    tests/platform/debian.sh "$architecture" env DEB_BUILD_OPTIONS="nocheck terse" sh -ec '
        work=$(mktemp -d)
        trap "rm -r $work" EXIT
        cd "$work"
        tar -xz
        cd kvfs-*/
        {
            packaging/portable/libfuse-source.sh .. "$1"
            dpkg-buildpackage --build=binary --no-sign --host-arch "$1" --build-profiles="$2"
            packaging/portable/archive.sh .. ../kvfs_*.deb ../kvfs-csi_*.deb
        } >&2
        cd ..
        tar -c ./*.deb ./*.tar*' sh "$architecture" "$profiles"
}

# DIRECTORY appears only once it is complete.
partial=$out.partial-$$
mkdir -p "$partial"
trap 'rm -rf "$partial"' EXIT
archive=$partial/kvfs-$version.tar.gz
git archive --prefix="kvfs-$version/" --output="$archive" HEAD
for architecture in ${ARCHITECTURES:-amd64 arm64}; do
    build_for "$architecture" <"$archive" | tar -xC "$partial"
done
(cd "$partial" && sha256sum kvfs* libfuse* >SHA256SUMS)
mv -T "$partial" "$out"
cat "$out/SHA256SUMS"
