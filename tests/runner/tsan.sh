#!/bin/bash
# tsan.sh COMMAND... - runs a test, and fails if ThreadSanitizer reports anything in any of its processes.
# Exit codes would not show that, since tests kill their nodes.
set -u
shopt -s nullglob
reports=$(mktemp -d) || exit
trap 'rm -rf "$reports"' EXIT
# The deadlock detector aborts a thread that holds more than 64 locks, as a node does that takes all its key locks.
TSAN_OPTIONS="detect_deadlocks=0 exitcode=0 log_path='$reports/report' suppressions='$(realpath "${0%.sh}.supp")'" "$@"
status=$?
for report in "$reports"/*; do
    sed 's/^SUMMARY:/not ok/' "$report"
    status=1
done
exit $status
