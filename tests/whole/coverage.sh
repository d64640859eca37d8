#!/bin/bash
# coverage.sh [FIRST COUNT] - the branches of fs/, common/ and node/ that seeds take; by default, CI's seeds.
# Prints a line for each file and for each of the three folders. Files that the simulation replaces are not counted.
set -eu -o pipefail
cd "$(dirname "$(realpath "$0")")/../.."
build='build-branches'
simulation=$build/tests/whole/sim_whole

# The counters live in a mapped file, because each seed's process ends without exit handlers.
[ -d $build ] || CC=clang-22 LLVM_PROFILE_FILE=/dev/null meson setup $build -Dtests=true -Doptimization=1 -Ddebug=false \
    -Dc_args="-fprofile-instr-generate -fcoverage-mapping -mllvm -runtime-counter-relocation" \
    -Dc_link_args=-fprofile-instr-generate >&2
ninja -C $build --quiet tests/whole/sim_whole >&2
rm -f $build/seeds.profraw
status=0
LLVM_PROFILE_FILE=$PWD/$build/seeds%c.profraw $simulation "${1:-1}" "${2:-260}" >$build/seeds.log || status=$?
llvm-profdata-22 merge -sparse -o $build/seeds.profdata $build/seeds.profraw
inputs=(-instr-profile "$build/seeds.profdata" -ignore-filename-regex "^/usr/|/(tests|ctl)/" "$simulation")
llvm-cov-22 show -show-branches=count -output-dir $build/annotated "${inputs[@]}"
llvm-cov-22 report "${inputs[@]}" | awk '
    function show(name, all, missed) { printf "%-48s %5.1f %% of %5d branches\n", name, 100 - 100 * missed / all, all }
    $1 ~ /^(fs|common|node)\// && $11 > 0 {
        show($1, $11, $12)
        split($1, path, "/")
        branches[path[1]] += $11
        untaken[path[1]] += $12
    }
    END { for (folder in branches) show(folder "/", branches[folder], untaken[folder]) }'
echo "Annotated sources: $build/annotated/. The seeds' report: $build/seeds.log"
exit $status
