#!/bin/bash
# deps.sh [--list] [build|test|full|soak] - installs the Debian packages that building (and testing) needs and that are missing.
# As root, or by sudo; where neither is possible it says what to install, and fails.
# It removes no package: it fails if one that is installed conflicts.
# Without dpkg it installs nothing: it prints the dnf or pacman command, or else the names, for what is missing.
# --list only prints the packages; `--list chroot` those that the mount and S3 tests need on another release.
# Unless CC names another compiler, it adds Clang 22 where there is no GCC 16. Debian 12 has it in its security updates.
# deps.sh --compiler - prints the value that CC needs, or nothing to leave the choice to meson.
set -eu

# The same versions as in meson.build. Clang's __GNUC__ is always 4.
is_recent() { "$1" -E - <<<$'#if __GNUC__ < 16 && __clang_major__ < 22\n#error\n#endif' >/dev/null 2>&1; }

compiler() {
    if [ -n "${CC:-}" ]; then
        echo "$CC"
    elif is_recent cc; then
        return
    elif is_recent gcc-16; then
        echo gcc-16
    elif is_recent clang-22 || command -v apt-get >/dev/null; then
        echo clang-22
    fi
}
[ "${1:-}" != --compiler ] || { compiler; exit 0; }

build=(gcc libc6-dev meson ninja-build pkg-config curl fuse3 libfuse3-dev libcurl4-openssl-dev libhiredis-dev libjansson-dev
       libgnutls28-dev libarchive-dev libexpat1-dev libmicrohttpd-dev librocksdb-dev libxxhash-dev procps util-linux mount
       libisal-dev libzstd-dev lowdown media-types)
test=(libcmocka-dev python3 python3-pytest acl libcap2-bin openssl redis-server rsync xz-utils
      libnghttp2-dev libprotobuf-c-dev protobuf-c-compiler protobuf-compiler python3-grpcio python3-protobuf)
scripts=(python3-hypothesis python3-boto3 git iproute2 ed make patch sqlite3 vim-tiny openssh-client gocryptfs fuse-overlayfs
         rust-coreutils util-linux-extra)
full=(clang-22 libclang-rt-22-dev llvm-22 clang-format clang-tidy-22 shellcheck flake8 mypy eslint node-typescript
      chromium chromium-driver bash-completion man-db systemd awscli rclone restic openssh-sftp-server jq prometheus
      mkdocs mkdocs-material cmark-gfm universal-ctags exfat-fuse exfatprogs python3-pip fonts-dejavu-core debhelper
      mmdebstrap debian-archive-keyring
      postgresql mariadb-server-core nginx e2fsprogs xfsprogs python3-lmdb python3-psycopg2 python3-pymysql python3-redis)
soak=(qemu-system-x86 qemu-user busybox-static cpio kmod
      podman runc netavark aardvark-dns iptables docker-compose build-essential lintian systemd-container
      samba samba-vfs-modules smbclient)
# The services that these packages start. The tests run their own.
services=(redis-server prometheus postgresql nginx smbd nmbd samba-ad-dc)
programs=(cc meson ninja pkg-config curl fusermount3 pgrep pidwait findmnt)
# As pkg-config names them.
libraries=(expat fuse3 libarchive gnutls libcurl hiredis libisal jansson libmicrohttpd libxxhash libzstd)
# The packages of Fedora and Arch, for each program or library whose name differs from one of them.
declare -A elsewhere=(
    [cc]="gcc gcc" [ninja]="ninja-build ninja" [pkg-config]="pkgconf-pkg-config pkgconf" [fusermount3]="fuse3 fuse3"
    [pgrep]="procps-ng procps-ng" [pidwait]="procps-ng procps-ng" [findmnt]="util-linux util-linux"
    [libexpat]="expat-devel expat" [libfuse3]="fuse3-devel fuse3" [libarchive]="libarchive-devel libarchive"
    [libgnutls]="gnutls-devel gnutls" [libcurl]="libcurl-devel curl" [libhiredis]="hiredis-devel hiredis"
    [libjansson]="jansson-devel jansson" [libmicrohttpd]="libmicrohttpd-devel libmicrohttpd"
    [libxxhash]="xxhash-devel xxhash" [librocksdb]="rocksdb-devel rocksdb" [libcmocka]="libcmocka-devel cmocka"
    [libisal]="isa-l-devel isa-l" [libzstd]="libzstd-devel zstd"
    [mime.types]="mailcap mailcap" [awk]="gawk gawk" [python3]="python3 python" [pytest]="python3-pytest python-pytest"
    [redis-server]="valkey-compat-redis valkey" [setfacl]="acl acl" [setcap]="libcap libcap"
)

list=
[ "${1:-}" != --list ] || { list=1; shift; }
want=("${build[@]}")
case ${1:-build} in
build) ;;
chroot) want+=(clang-22 "${test[@]}" "${scripts[@]}") ;;
soak) want+=("${soak[@]}") ;&
full)
    want+=("${scripts[@]}" "${full[@]}")
    programs+=(clang-22 git ip ed make patch sqlite3 vim clang-format clang-tidy-22 shellcheck flake8 mypy eslint tsc man
               systemd-analyze aws rclone restic jq ssh-keygen lowdown mkdocs cmark-gfm ctags-universal)
    ;&
test)
    want+=("${test[@]}")
    programs+=(awk python3 pytest openssl redis-server rsync xz setfacl setcap)
    libraries+=(cmocka)
    ;;
*) echo "usage: deps.sh [--list] [build|test|full|soak], or deps.sh --compiler" >&2; exit 2 ;;
esac
[ -z "$list" ] || { printf '%s\n' "${want[@]}"; exit 0; }

# packages_of COLUMN NAME... - prints their packages, from that column of `elsewhere`.
packages_of() {
    local name
    for name in "${@:2}"; do
        echo "${elsewhere[$name]:-$name}"
    done | cut -d ' ' -f "$1" | sort -u | paste -sd ' '
}

missing=()
if ! command -v dpkg-query >/dev/null || ! command -v apt-get >/dev/null; then
    for program in "${programs[@]}"; do
        command -v "$program" >/dev/null || missing+=("$program")
    done
    for library in "${libraries[@]}"; do
        pkg-config --exists "$library" 2>/dev/null || missing+=("lib${library#lib}")
    done
    cc -E - <<<'#include <rocksdb/c.h>' >/dev/null 2>&1 || missing+=(librocksdb)
    [ -e /etc/mime.types ] || missing+=(mime.types)
    [ ${#missing[@]} -gt 0 ] || exit 0
    echo "Please install these first (libraries with their headers): ${missing[*]}" >&2
    if [[ ${1:-} == full || ${1:-} == soak ]]; then
        echo "The longer tests expect Debian 12. \`./deps.sh --list $1\` prints their packages there." >&2
    elif command -v dnf >/dev/null; then
        echo "    sudo dnf install $(packages_of 1 "${missing[@]}")" >&2
    elif command -v pacman >/dev/null; then
        echo "    sudo pacman -S --needed $(packages_of 2 "${missing[@]}")" >&2
    fi
    exit 1
fi

if [[ $(compiler) == clang-22 && " ${want[*]} " != *" clang-22 "* ]] && ! is_recent clang-22; then
    want+=(clang-22)
fi
for package in "${want[@]}"; do
    [ "$package" != awscli ] || ! command -v aws >/dev/null || continue # Ubuntu 24.04 has it only as a snap
    [ "$(dpkg-query -W -f='${db:Status-Status}' "$package" 2>/dev/null)" = installed ] || missing+=("$package")
done
[ ${#missing[@]} -gt 0 ] || exit 0

if [ "$(id -u)" = 0 ]; then
    as_root=()
elif command -v sudo >/dev/null && sudo -n true 2>/dev/null; then
    as_root=(sudo -n)
elif command -v sudo >/dev/null && [ -t 0 ]; then
    as_root=(sudo)
else
    echo "Please install these packages first: apt-get install ${missing[*]}" >&2
    exit 1
fi

has_service() { [ -e "/etc/init.d/$1" ] || [ -e "/lib/systemd/system/$1.service" ]; }

# Only those that this run has installed: one that the machine had before is not ours to stop.
disable_new_services() {
    for service in "${new_services[@]}"; do
        has_service "$service" || continue
        "${as_root[@]}" service "$service" stop >/dev/null 2>&1 || echo "Could not stop the service $service." >&2
        "${as_root[@]}" update-rc.d "$service" disable >/dev/null 2>&1 || echo "Could not disable the service $service." >&2
    done
}

new_services=()
for service in "${services[@]}"; do
    has_service "$service" || new_services+=("$service")
done
trap disable_new_services EXIT
echo "Installing: ${missing[*]}"
"${as_root[@]}" apt-get update -qq
"${as_root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends --no-remove "${missing[@]}" >/dev/null || {
    echo "Nothing was removed. If an installed package conflicts, this command names it and asks:" >&2
    echo "    apt-get install --no-install-recommends ${missing[*]}" >&2
    [[ " ${missing[*]} " != *" clang-22 "* ]] ||
        echo "On Debian 12, clang-22 needs the suite bookworm-security in apt's sources." >&2
    exit 1
}
