#!/bin/bash
# curl-stub.sh LIBCURL OUTPUT COMPILER... - makes a library with libcurl's name and functions, but no symbol versions.
# Debian's libcurl gives its symbols the version CURL_OPENSSL_4. A program that asks for it prints a warning at each
# start wherever libcurl has none. One that is linked against this stub accepts any libcurl.so.4.
set -eu -o pipefail
nm --dynamic --defined-only "$1" | sed -n 's/.* T \(curl_[a-z0-9_]*\).*/void \1(void) {}/p' |
    "${@:3}" -shared -nostdlib -Wl,-soname,libcurl.so.4 -o "$2" -xc -
