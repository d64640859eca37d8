#!/bin/bash
# coverage.sh BUILD DIRECTORY prepare|run COMMAND...|report - counts the lines of the three programs that tests execute.
# The counters accumulate in DIRECTORY. The report is a table by folder, and DIRECTORY/html/ has the annotated sources.
set -eu -o pipefail
build=$1 out=$2 action=$3
shift 3
export LLVM_PROFILE_FILE=$out/%m%c.profraw # one file for each program, updated continuously
case $action in
prepare) # tests also start the programs as other users
    mkdir -p "$out"
    for program in node/kvnode fs/kvfs ctl/kvctl; do
        "$build/$program" --version >/dev/null
    done
    chmod a+rw "$out"/*.profraw
    ;;
run) exec "$@" ;;
report)
    llvm-profdata-22 merge -sparse -o "$out/merged" "$out"/*.profraw
    inputs=(-instr-profile "$out/merged" -ignore-filename-regex '^/usr/include/'
            "$build/node/kvnode" -object "$build/fs/kvfs" -object "$build/ctl/kvctl")
    llvm-cov-22 show -format html -output-dir "$out/html" "${inputs[@]}"
    llvm-cov-22 report "${inputs[@]}" | awk '
        $1 ~ /\.[ch]$/ || $1 == "TOTAL" {
            dir = split($1, path, "/") > 2 ? path[1] "/" path[2] : path[1]
            lines[dir] += $8
            missed[dir] += $9
        }
        END { for (dir in lines) if (lines[dir])
                  printf "%-32s %5.1f %% of %6d lines\n", dir, 100 - 100 * missed[dir] / lines[dir], lines[dir] }' |
        sort -f
    echo "Annotated sources: $out/html/index.html"
    ;;
*) echo "usage: coverage.sh BUILD DIRECTORY prepare|run COMMAND...|report" >&2; exit 2 ;;
esac
