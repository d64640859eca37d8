#!/bin/bash
# debian13.sh COMMAND... - runs a command in this checkout, with Debian 13's programs and libraries. Needs root.
# The chroot is made from apt's sources once, in build-images/debian13. Inside it, the checkout's build
# directories are those below build-images/debian13-builds, so the two systems share no object file.
set -eu
[ $# -gt 0 ] || { echo "usage: tests/platform/debian13.sh COMMAND..." >&2; exit 2; }
top=$(realpath "$(dirname "$(realpath "$0")")/../..")
image=${KVTEST_IMAGES:-$top/build-images}/debian13
builds=$top/build-images/debian13-builds

if [ ! -d "$image" ]; then
    # shellcheck disable=SC2016 # apt expands it
    mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Origin: Debian' 'Label: Debian' | sort -u | head -n 1)
    mkdir -p "$(dirname "$image")"
    unshare --mount mmdebstrap --quiet --variant=apt --dpkgopt=force-unsafe-io \
        --include="$(bash "$top/deps.sh" --list chroot | paste -sd,)" trixie "$image.$$" ${mirror:+"$mirror"}
    mv "$image.$$" "$image"
fi

mkdir -p "$image$top" "$builds/build" "$top/build"
# shellcheck disable=SC2016 # the inner shell expands them
exec unshare --mount bash -ec '
    image=$1 top=$2 builds=$3
    shift 3
    mount --bind "$image" "$image" # so that programs inside can make mount namespaces of their own
    for dir in /dev /proc /sys; do mount --rbind "$dir" "$image$dir"; done
    mount --bind "$top" "$image$top"
    mount --bind "$builds/build" "$image$top/build"
    cd "$image"
    pivot_root . mnt
    umount --lazy /mnt
    cd "$top"
    exec env -u TMPDIR -u CC -u CC_LD PATH=/usr/sbin:/usr/bin HOME=/root "$@"' debian13 "$image" "$top" "$builds" "$@"
