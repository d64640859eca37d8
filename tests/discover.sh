#!/bin/bash
# discover.sh PATTERN... - lists the files under tests/ that match, for meson, which has no globs.
# Prints "PATH,KIND[,SYMBOL...]" for each. The symbols are those that it defines as __wrap_SYMBOL,
# or declares with REPLACES(SYMBOL).
#   preload   is in lib/preload/, and becomes a library for LD_PRELOAD
#   testbed   runs clients and replicas on the scheduler (lib/testbed/testbed.h)
#   fs        uses the mount's code without that
#   csi       uses the Kubernetes driver's code
#   pytest    has test functions; any other Python test is a script
#   node      anything else
set -eu
cd "$(dirname "$0")"
export LC_ALL=C

# shellcheck disable=SC2016 # an awk program
for pattern in "$@"; do
    compgen -G "$pattern" | sort
done | xargs -r awk '
    function flush() { if (file != "") print file "," kind symbols }
    function add(symbol) { if (!seen[file, symbol]++) symbols = symbols "," symbol }
    FNR == 1 { flush(); file = FILENAME; kind = "node"; symbols = "" }
    file ~ /^lib\/preload\// { kind = "preload" }
    /^#include "fs\// && kind != "testbed" { kind = "fs" }
    /^#include "tests\/lib\/testbed\/(mounts|testbed[a-z_]*)\.h/ { kind = "testbed" }
    /^#include "csi\// { kind = "csi" }
    /^(def test_|class Test)/ { kind = "pytest" }
    /^[A-Za-z]/ && match($0, /__wrap_[A-Za-z0-9_]+/) { add(substr($0, RSTART + 7, RLENGTH - 7)) }
    /^REPLACES\(/ { add(substr($0, 10, index($0, ")") - 10)) }
    END { flush() }'
