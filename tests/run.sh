#!/bin/bash
# run.sh [--tier TIER|--full|--soak [MINUTES]|...] [--resume] [FILTER] - installs what is missing, builds and tests.
# Without arguments it is a quick proof that the build works. The last line is "N passed, N failed".
# See docs/internals/testing.md, or --help.
set -u
cd "$(dirname "$(realpath "$0")")/.." || exit
case " $* " in
*' --help '* | *' -h '*) packages=build ;;
*' --soak'* | *' --platform'*) packages=soak ;;
*' --both '*) packages=full ;;
*' --tier'* | *' --full '* | *' --part'*)
    # The runner installs the others beside its first tests, but there sudo could not ask for a password.
    if [ "$(id -u)" = 0 ]; then packages='test'; else packages=full; fi
    ;;
*) packages='test' ;;
esac
bash deps.sh "$packages" || { echo "0 passed, 1 failed"; exit 1; }
compiler=$(bash deps.sh --compiler)
[ -z "$compiler" ] || export CC=$compiler
exec python3 -B tests/runner/main.py "$@"
