#!/bin/bash
# deps.sh [--list] [build|test|ci|soak] - installs the Debian packages that building (and testing) needs and that are missing.
# As root, or by sudo; where neither is possible it says what to install, and fails.
# Without dpkg it installs nothing: it names the missing programs and libraries, if there are any.
# --list only prints the packages; `--list chroot` those that the mount and S3 tests need on another release.
set -eu

build=(gcc libc6-dev meson ninja-build pkg-config curl fuse3 libfuse3-dev libcurl4-openssl-dev libhiredis-dev libjansson-dev
       libgnutls28-dev libarchive-dev libexpat1-dev libmicrohttpd-dev librocksdb-dev libxxhash-dev procps util-linux mount)
scripts=(libcmocka-dev python3 python3-hypothesis python3-pytest git iproute2 ed make openssl patch rsync sqlite3 vim-tiny xz-utils acl
         libcap2-bin openssh-client)
test=("${scripts[@]}" clang libclang-rt-dev redis-server clang-format clang-tidy shellcheck flake8 mypy eslint node-typescript
      chromium chromium-driver bash-completion man-db systemd awscli rclone restic python3-boto3)
platforms=(mmdebstrap debian-archive-keyring qemu-system-x86 busybox-static cpio kmod e2fsprogs)
programs=(cc meson ninja pkg-config curl fusermount3 pgrep pidwait findmnt)
libraries=(expat fuse3 libarchive gnutls libcurl hiredis jansson libmicrohttpd libxxhash) # as pkg-config names them

list=
[ "${1:-}" != --list ] || { list=1; shift; }
want=("${build[@]}")
case ${1:-build} in
build) ;;
chroot) want+=("${scripts[@]}" redis-server python3-boto3) ;;
test | ci | soak)
    [ "$1" != ci ] || want+=(prometheus) # for promtool; it also starts a server
    [ "$1" != soak ] || want+=("${platforms[@]}")
    want+=("${test[@]}")
    programs+=(python3 clang git ip ed make openssl patch redis-server rsync sqlite3 vim xz
               clang-format clang-tidy shellcheck flake8 mypy eslint tsc man systemd-analyze aws rclone restic setfacl setcap ssh-keygen)
    libraries+=(cmocka)
    ;;
*) echo "usage: deps.sh [--list] [build|test|ci|soak]" >&2; exit 2 ;;
esac
[ -z "$list" ] || { printf '%s\n' "${want[@]}"; exit 0; }

missing=()
if ! command -v dpkg-query >/dev/null; then
    for program in "${programs[@]}"; do
        command -v "$program" >/dev/null || missing+=("$program")
    done
    for library in "${libraries[@]}"; do
        pkg-config --exists "$library" 2>/dev/null || missing+=("lib${library#lib}")
    done
    cc -E - <<<'#include <rocksdb/c.h>' >/dev/null 2>&1 || missing+=(librocksdb)
    [ ${#missing[@]} -gt 0 ] || exit 0
    echo "Please install these first (libraries with their headers): ${missing[*]}" >&2
    exit 1
fi

for package in "${want[@]}"; do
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
echo "Installing: ${missing[*]}"
"${as_root[@]}" apt-get update -qq
"${as_root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${missing[@]}" >/dev/null
