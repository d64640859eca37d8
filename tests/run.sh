#!/bin/bash
# run.sh [--full|--rest|--part NAME|--both|--soak [MINUTES]|--platform NAME] [FILTER] - installs what is missing, builds and tests.
# Without arguments it is a quick proof that the build works. The last line is "N passed, N failed".
# See docs/internals/testing.md, or --help.
set -u
cd "$(dirname "$(realpath "$0")")/.." || exit
case " $* " in
*' --help '* | *' -h '*) packages=build ;;
*' --soak '* | *' --platform '*) packages=soak ;;
*' --'*) packages=full ;;
*) packages='test' ;;
esac
bash deps.sh $packages || { echo "0 passed, 1 failed"; exit 1; }
exec python3 -B tests/runner/main.py "$@"
