#!/bin/bash
# deps.sh [build|test|ci] - installs the Debian packages that building (and testing) needs and that are missing.
# As root, or by sudo; where neither is possible it says what to install, and fails.
# Without dpkg it installs nothing: it names the missing programs and libraries, if there are any.
set -eu

build=(gcc libc6-dev meson ninja-build pkg-config curl fuse3 libfuse3-dev libcurl4-openssl-dev libhiredis-dev libjansson-dev
       libgnutls28-dev libarchive-dev libexpat1-dev libmicrohttpd-dev librocksdb-dev libxxhash-dev procps util-linux mount)
test=(libcmocka-dev python3 clang libclang-rt-dev git iproute2 ed make openssl patch redis-server rsync sqlite3 vim-tiny xz-utils
      clang-format clang-tidy shellcheck flake8 mypy eslint node-typescript chromium chromium-driver
      bash-completion man-db systemd awscli rclone restic acl libcap2-bin openssh-client)
programs=(cc meson ninja pkg-config curl fusermount3 pgrep pidwait findmnt)
libraries=(expat fuse3 libarchive gnutls libcurl hiredis jansson libmicrohttpd libxxhash) # as pkg-config names them

want=("${build[@]}")
case ${1:-build} in
build) ;;
test | ci)
    [ "$1" = test ] || want+=(prometheus) # for promtool; it also starts a server
    want+=("${test[@]}")
    programs+=(python3 clang git ip ed make openssl patch redis-server rsync sqlite3 vim xz
               clang-format clang-tidy shellcheck flake8 mypy eslint tsc man systemd-analyze aws rclone restic setfacl setcap ssh-keygen)
    libraries+=(cmocka)
    ;;
*) echo "usage: deps.sh [build|test|ci]" >&2; exit 2 ;;
esac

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
