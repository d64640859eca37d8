#!/bin/bash
# run.sh [--quick|--both] [FILTER] - installs what is missing, builds, and calls `meson test`.
# The last line is "N passed, N failed". See docs/testing.md.
#   --quick   only the plain build: no sanitizers, no fuzzing
#   --both    runs each script on both builds, not just on one
#   FILTER    only tests whose name contains this, on both builds
set -u
cd "$(dirname "$(realpath "$0")")/.." || exit
quick='' both='' filter=''
for arg in "$@"; do
    case $arg in
    --quick) quick=1 ;;
    --both) both=1 ;;
    -*) echo "usage: tests/run.sh [--quick|--both] [FILTER]" >&2; exit 2 ;;
    *) filter=$arg ;;
    esac
done

bash deps.sh test || { echo "0 passed, 1 failed"; exit 1; }
if command -v ld.gold >/dev/null; then
    export CC_LD=${CC_LD:-gold} # links the many programs in half the time
fi
export KVFS_SIM_FULL=${KVFS_SIM_FULL:-1}

results=$(mktemp -d) # read by report.py
trap 'jobs -p | xargs -r kill 2>/dev/null; wait; rm -rf "$results"' EXIT
trap 'exit 143' INT TERM

processes_and_mounts() {
    pgrep -af "^$PWD/build[^ ]*/(node/kvnode|fs/kvfs)"
    findmnt -rn -t fuse.kvfs -o TARGET
}

# build DIR TARGET OPTION...: reconfigures first, which discovers new tests.
build() {
    local dir=$1 target=$2 log=$results/$1.error
    shift 2
    [ ! -f "$dir/build.ninja" ] || set -- --reconfigure "$@"
    echo "Building $dir"
    meson setup "$dir" -Dwerror=true "$@" >"$log" 2>&1 &&
        nice -n 10 ninja -C "$dir" --quiet "$target" >"$log" 2>&1 && rm "$log"
}

build_instrumented() {
    local options=('-Db_sanitize=address,undefined' -Db_lundef=false -Doptimization=1)
    CC=clang build build-asan all -Dtests=true "${options[@]}"
    [[ -n $filter && $filter != *fuzz* ]] ||
        CC=clang build build-fuzz fuzz -Dtests=false -Dfuzz=true "${options[@]}"
}

# run LABEL DIR NEMESIS_SECONDS OPTION...: three tests at a time, since most of them often wait.
run() {
    local label=$1 dir=$2 seconds=${NEMESIS_SECONDS:-$3} log=$2/meson-logs/testlog.json names
    local meson_test=(meson test -C "$dir" --no-rebuild "${@:4}")
    [ ! -e "$results/$dir.error" ] || return
    mapfile -t names < <("${meson_test[@]}" --list | sed "s|.* |$label/|" | grep -F -- "$filter")
    [[ ${#names[@]} -gt 0 || -z $filter ]] || return
    echo "Testing $dir"
    rm -f "$log"
    # In the background, because bash runs no trap while it waits for a foreground command.
    NEMESIS_SECONDS=$seconds NEMESIS_PAUSE_MS=${NEMESIS_PAUSE_MS:-150} "${meson_test[@]}" \
        --num-processes 3 --timeout-multiplier $((1 + seconds / 450)) "${names[@]#*/}" &
    wait $!
    cp "$log" "$results/$label.json" && [ "$(wc -l <"$log")" -eq ${#names[@]} ] ||
        echo "meson did not run all ${#names[@]} tests" >"$results/$label.error"
}

not_on_plain=() not_on_asan=(--no-suite lint --no-suite compat)
[ -n "$quick$both$filter" ] || not_on_plain+=(--no-suite asan) not_on_asan+=(--no-suite plain)

before=$(processes_and_mounts)
build build all -Dtests=true
[ -n "$quick" ] || build_instrumented & # beside the plain tests, which leave processor time unused
run plain build 200 "${not_on_plain[@]}"
wait
if [ -z "$quick" ]; then
    run asan build-asan 100 "${not_on_asan[@]}"
    [[ -n $filter && $filter != *fuzz* ]] || run fuzz build-fuzz 0
fi
if leaked=$(processes_and_mounts | grep -vxF -- "$before"); then
    echo "$leaked" >"$results/leaked-processes-or-mounts.error"
fi
python3 tests/report.py "$results"
