#!/bin/bash
# lint.sh [--no-analyzer] [FILE...] - runs the linters on these files, or on the whole tree, except for the files
# in tests/lint-exempt.txt; it names each FILE that is exempt. Needs neither git nor a build. clang's static
# analyzer takes nine tenths of the time. With LINT_TIDY_SINCE=COMMIT, clang-tidy gets only the files that git
# shows as changed since then.
set -u
# One process per file: the analyzer's va_list check carries state from file to file.
files_per_process=1 checks=
if [ "${1:-}" = --no-analyzer ]; then
    files_per_process=100 checks='-clang-analyzer-*'
    shift
fi
top=$(dirname "$(dirname "$(realpath "$0")")")

if [ $# -gt 0 ]; then
    files=$(realpath -e --relative-to="$top" -- "$@") || exit 2
else
    # The top-level directories left out are those of .gitignore.
    files=$(cd "$top" && find . \( -path ./.git -o -path './build*' -o -path ./data -o -path ./mnt \
        -o -name __pycache__ \) -prune -o -type f -printf '%P\n' | sort)
fi
cd "$top" || exit 2
if [ $# -gt 0 ]; then
    grep -xFf tests/lint-exempt.txt <<<"$files" | sed 's|.*|# skipped: &: not checked, as it is in tests/lint-exempt.txt|'
fi

c=() shell=() python=() typed=() js=()
while read -r file; do
    IFS= LC_ALL=C read -r -n 80 first_line <"$file"
    case $first_line:$file in
    *.[ch]) c+=("$file") ;;
    *.js) js+=("$file") ;;
    *.sh | '#!'*sh:*) shell+=("$file") ;;
    *.py | '#!'*python3:*)
        python+=("$file")
        [[ $file == tests/* ]] || typed+=("$file")
        ;;
    esac
done < <(grep -vxFf tests/lint-exempt.txt <<<"$files")

tidied=("${c[@]}")
if [ -n "${LINT_TIDY_SINCE:-}" ] &&
    changed=$(git diff --name-only "$LINT_TIDY_SINCE" -- && git ls-files --others --exclude-standard); then
    mapfile -t tidied < <(printf '%s\n' "${c[@]}" | grep -xFf <(echo "$changed"))
fi

run_linter() {
    local flags generated i status=0
    case $1 in
    clang-format) "$@" --dry-run --Werror ;;
    clang-tidy)
        read -ra flags < <(pkg-config --cflags fuse3 hiredis libcurl libmicrohttpd)
        flags=("${flags[@]/#-I/-isystem}")
        generated=$(mktemp -d)
        protoc-c --c_out="$generated" csi/plugin/*.proto || status=1
        flags+=(-isystem "$generated" -xc -std=gnu23 -I. -D_GNU_SOURCE -D_FILE_OFFSET_BITS=64)
        for ((i = 2; i <= $#; i += files_per_process)); do
            clang-tidy-22 --quiet --checks="$checks" "${@:i:files_per_process}" -- "${flags[@]}" || status=1
        done
        rm -r "$generated"
        return $status
        ;;
    shellcheck) "$@" --external-sources --source-path=SCRIPTDIR ;;
    flake8) "$@" ;;
    # Only Debian's own Node.js finds Debian's modules by itself.
    eslint) NODE_PATH=/usr/share/nodejs "$@" --format unix ;;
    tsc) "$@" --allowJs --checkJs --strict --noEmit --skipLibCheck --target es2020 ;;
    mypy) "$@" --strict --scripts-are-modules --follow-imports=silent --cache-dir=/dev/null ;;
    esac
}

failures=0
# check LINTER FILE...
check() {
    local output
    [ $# -gt 1 ] || return 0
    if output=$(run_linter "$@" 2>&1); then
        echo "ok $1 accepts $(($# - 1)) files"
    else
        echo "not ok $1:"
        grep -v ' generated\.$' <<<"$output"
        failures=$((failures + 1))
    fi
}

check clang-format "${c[@]}"
check clang-tidy "${tidied[@]}"
check shellcheck "${shell[@]}"
check flake8 "${python[@]}"
check mypy "${typed[@]}"
check eslint "${js[@]}"
check tsc "${js[@]}"
# Without a build this sees the includes; the test "layers" also sees the calls.
python3 -B tests/layers.py || failures=$((failures + 1))
python3 -B tests/links.py || failures=$((failures + 1))
python3 -B tests/runner/tiers.py || failures=$((failures + 1))
python3 -B packaging/reference/log_events.py . || failures=$((failures + 1))
[ "$failures" -eq 0 ]
