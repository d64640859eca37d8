#!/bin/sh
# Measures kvfs beside older commits and installed peers. See README.md, or --help.
exec python3 "$(dirname "$0")/main.py" "$@"
