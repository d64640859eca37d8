#!/bin/bash
# debian.sh 13|unstable|amd64|arm64 COMMAND... - runs a command in this checkout, with that Debian's programs and libraries.
# Needs root. amd64 and arm64 are Debian 12 with what builds the package for that architecture. If it is not this
# machine's, that includes a cross compiler and qemu-user.
# The compiler is Clang 22, since Debian 12 and 13 lack GCC 16.
# The chroot is made from apt's sources once, in build-images/debian-RELEASE; delete it to get newer packages.
# Inside it, build/ is build-images/debian-RELEASE-build, so the systems share no object file.
set -eu
case ${2:+$1} in
13) suite=trixie ;;
unstable) suite=unstable ;;
amd64 | arm64) suite=bookworm ;;
*) echo "usage: tests/platform/debian.sh 13|unstable|amd64|arm64 COMMAND..." >&2; exit 2 ;;
esac
top=$(realpath "$(dirname "$(realpath "$0")")/../..")
image=${KVTEST_IMAGES:-$top/build-images}/debian-$1
build=$top/build-images/debian-$1-build
if [ $suite = bookworm ]; then
    native=$(dpkg --print-architecture) cross=
    contents=("--include=redis-server,openssl")
    if [ "$1" != "$native" ]; then
        cross="-a $1 -P cross"
        contents+=("--architectures=$native,$1" "--include=crossbuild-essential-$1")
    fi
    contents+=("--customize-hook=copy-in ${top@Q}/debian /tmp"
        "--customize-hook=chroot \"\$1\" apt-get build-dep -qq $cross /tmp >/dev/null")
else
    contents=("--include=$(bash "$top/deps.sh" --list chroot | paste -sd,)")
fi
shift

# mirror_of LABEL SUFFIX - prints a line of sources.list for the suite with that suffix, if this system has such a mirror.
mirror_of() {
    apt-get indextargets --format "deb \$(REPO_URI) $suite$2 main" 'Origin: Debian' "Label: $1" | sort -u | head -n 1
}

if [ ! -d "$image" ]; then
    mapfile -t mirrors < <(mirror_of Debian '')
    # Debian 12 has Clang 22 only among its security updates. Without any mirror, mmdebstrap adds those itself.
    if [[ $suite == bookworm && ${#mirrors[@]} -gt 0 ]]; then
        mapfile -t -O 1 mirrors < <(mirror_of Debian-Security -security)
    fi
    # A mirror may be a snapshot, so the chroot judges its age as this system's apt does.
    mapfile -t apt_options < <(apt-config dump --format='--aptopt=%f "%v"%n' Acquire::Check-Valid-Until)
    mkdir -p "$(dirname "$image")"
    unshare --mount mmdebstrap --quiet --variant=apt --dpkgopt=force-unsafe-io "${apt_options[@]}" \
        "${contents[@]}" "$suite" "$image.$$" "${mirrors[@]}" </dev/null >&2
    mv "$image.$$" "$image"
fi

mkdir -p "$image$top" "$build" "$top/build"
# shellcheck disable=SC2016 # the inner shell expands them
exec unshare --mount bash -ec '
    image=$1 top=$2 build=$3
    shift 3
    mount --bind "$image" "$image" # so that programs inside can make mount namespaces of their own
    for dir in /dev /proc /sys; do mount --rbind "$dir" "$image$dir"; done
    mount --bind "$top" "$image$top"
    mount --bind "$build" "$image$top/build"
    cd "$image"
    pivot_root . mnt
    umount --lazy /mnt
    cd "$top"
    exec env -u TMPDIR -u CC_LD CC=clang-22 PATH=/usr/sbin:/usr/bin HOME=/root KVTEST_CHROOT=1 "$@"' debian "$image" "$top" "$build" "$@"
