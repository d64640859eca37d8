#!/bin/bash
# coverage.sh BUILD reset|run COMMAND...|report - counts the lines of the three programs that tests execute.
# The report is a table by directory, and BUILD/coverage/html/ has the annotated sources.
set -eu -o pipefail
build=$1 action=$2 out=$1/coverage
shift 2
case $action in
reset)
    rm -rf "$out"
    mkdir -p "$out"
    ;;
run) LLVM_PROFILE_FILE=$out/%m%c.profraw exec "$@" ;; # one file for each program, updated continuously
report)
    llvm-profdata merge -sparse -o "$out/merged" "$out"/*.profraw
    inputs=(-instr-profile "$out/merged" -ignore-filename-regex '^/usr/include/'
            "$build/node/kvnode" -object "$build/fs/kvfs" -object "$build/ctl/kvctl")
    llvm-cov show -format html -output-dir "$out/html" "${inputs[@]}"
    llvm-cov report "${inputs[@]}" | awk '
        $1 ~ /\.[ch]$/ || $1 == "TOTAL" { sub("/[^/]*$", "", $1); lines[$1] += $8; missed[$1] += $9 }
        END { for (dir in lines) if (lines[dir])
                  printf "%-32s %5.1f %% of %6d lines\n", dir, 100 - 100 * missed[dir] / lines[dir], lines[dir] }' |
        sort -f
    echo "Annotated sources: $out/html/index.html"
    ;;
*) echo "usage: coverage.sh BUILD reset|run COMMAND...|report" >&2; exit 2 ;;
esac
