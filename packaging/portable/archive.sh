#!/bin/bash
# archive.sh DIRECTORY KVFS.deb KVFS-CSI.deb - repacks the packages of a release for /usr/local, with install.sh,
# as DIRECTORY/kvfs-VERSION-linux-ARCHITECTURE.tar.gz. So both forms have the same programs.
set -eu -o pipefail
umask 022
[ $# = 3 ] || { echo "usage: packaging/portable/archive.sh DIRECTORY KVFS.deb KVFS-CSI.deb" >&2; exit 2; }
architecture=$(dpkg-deb --field "$2" Architecture)
name=kvfs-$(dpkg-deb --field "$2" Version)-linux-$architecture
work=$(mktemp -d)
trap 'rm -r "$work"' EXIT
top=$work/$name

for package in "$2" "$3"; do
    dpkg-deb --extract "$package" "$work/root"
done
mkdir "$top"
mv "$work/root/usr" "$top/files"
[ ! -d "$work/root/lib" ] || cp -a "$work/root/lib" "$top/files/"
rm -r "$top/files/share/doc/kvfs-csi"
sed -i -E 's#/usr/(bin/kv|libexec/kvfs)#/usr/local/\1#g' "$top"/files/lib/systemd/system/*.service
install "$(dirname "$0")/install.sh" "$top/"
install "$top/install.sh" "$(dirname "$0")"/../{kvfs-other-installations,systemd/kvfs-boot-copies} "$top/files/libexec/kvfs/"

glibc=$(for package in "$2" "$3"; do dpkg-deb --field "$package" Depends; done |
    sed -n 's/.*libc6 (>= \([0-9.]*\).*/\1/p' | sort --version-sort | tail -n 1)
echo "$(dpkg-architecture -a "$architecture" -q DEB_HOST_GNU_CPU 2>/dev/null) $glibc" >"$top/built-for"
tar -C "$work" --owner=0 --group=0 --sort=name -czf "$1/$name.tar.gz" "$name"
