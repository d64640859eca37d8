#!/bin/bash
# stub.sh LIBRARY OUTPUT COMPILER... - makes a library with LIBRARY's name and functions, but no symbol versions.
# A program that is linked against the stub accepts the library with any symbol versions, or none.
set -eu -o pipefail
soname=$(LC_ALL=C readelf --dynamic "$1" | sed -n 's/.*(SONAME).*\[\(.*\)\]/\1/p')
nm --dynamic --defined-only "$1" | sed -n 's/.* T \([a-z][a-z0-9_]*\).*/void \1(void) {}/p' |
    "${@:3}" -shared -nostdlib -Wl,-soname,"$soname" -o "$2" -xc -
