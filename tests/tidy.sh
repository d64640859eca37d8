#!/bin/bash
# tidy.sh - checks the style of the C code: who may use which library, include guards, banned calls, line width.
set -u
cd "$(dirname "$(realpath "$0")")/.."
failures=0

# claim TEXT OFFENDERS: reports one claim, which holds if OFFENDERS is empty.
claim() {
    if [ -n "$2" ]; then
        echo "not ok $1:"
        sed 's/^/    /' <<<"$2"
        failures=$((failures + 1))
    else
        echo "ok $1"
    fi
}
sources=$(find common node fs ctl csi tests -name '*.[ch]' | sort)
product=$(grep -E '^(common|node|fs|ctl|csi)/' <<<"$sources")
including() { grep -nE "^#include [<\"]$1" $2 /dev/null; } # PATTERN FILES: the lines that include it
only_in() { including "$1" "$sources" | grep -vE "^($2):"; } # PATTERN FILES-THAT-MAY: the same lines in all other files

pure='common/(proto/[a-z_/]+|base/(hash|base64|nearest|buf|date|err|list|limits|minmax|text)|ring/ring|client/register/turns)'
claim "the modules of common that do no I/O include only each other" \
    "$(including 'common/' "$(grep -E "^$pure\.[ch]$" <<<"$sources")" | grep -vE "\"$pure\.h\"")"

claim "only curl_loop.h and csi/kube include curl" "$(only_in 'curl/' 'common/transport/curl_loop\.h|csi/kube/[a-z_]+\.c')"
claim "curl_loop.h, http_channel.h and streams.h are private to common/transport" \
    "$(only_in 'common/transport/(curl_loop|http_channel|streams)\.h' 'common/transport/([a-z_]+\.c|(http_channel|streams)\.h)')"
claim "only config*.c, json.c, saved.c, policy.c, common/status, kvctl, csi and tests include jansson" \
    "$(only_in 'jansson' 'common/(ring/config[a-z_]*|base/json|text/saved|status/(report|backup_jobs|status_json))\.c|node/s3/protocol/policy\.c|ctl/[a-z_/]+\.c|csi/plugin/probe\.c|csi/(kube|provisioner)/[a-z_]+\.[ch]|tests/.*')"
claim "only session.c includes nghttp2" "$(only_in 'nghttp2' 'csi/grpc/session\.c')"
claim "only hash.c includes xxhash" "$(only_in 'xxhash' 'common/base/hash\.c')"
claim "only compressed.c includes zstd" "$(only_in 'zstd' 'common/proto/encodings/compressed\.c')"
claim "only shard.c includes ISA-L" "$(only_in 'isa-l' 'node/store/shard\.c')"
claim "only xml_read.c includes expat" "$(only_in 'expat' 'node/s3/protocol/xml_read\.c')"
claim "libarchive is private to ctl/archive" "$(only_in 'archive' 'ctl/archive/[a-z_]+\.c')"
claim "microhttpd is private to node/http and the mount's exporter" \
    "$(only_in 'microhttpd|MHD_' 'fs/base/exporter\.c|node/http/([a-z_]+\.c|(exchange|tls)\.h)|tests/.*')"
claim "exchange.h and tls.h are private to node/http" "$(only_in 'node/http/(exchange|tls)' 'node/http/([a-z_]+\.c|tls\.h)')"
claim "only redis_link.c includes hiredis" "$(only_in 'hiredis' 'node/store/redis/redis_link\.c')"
claim "rocksdb is private to node/store/disk" "$(only_in 'rocksdb/' 'node/store/disk/[a-z_]+\.c')"
claim "only main.c and the handlers (ops*) include fuse" "$(only_in 'fuse' 'fs/(main|ops/ops[a-z_]*)\.[ch]')"

banned='(strcpy|strcat|sprintf|vsprintf|gets|atoi|atol|sleep|usleep|strtok|rand)'
claim "no banned function is called" "$(grep -nE "(^|[^A-Za-z0-9_>.])$banned\(" $sources | grep -vE ':[0-9]+: *\* |/\*.*'"$banned")"
claim "a code with a meaning of its own is in private_errors.h, and is no other name for an errno" \
    "$(grep -nE '^ *# *define +\w+ +\(? *-E[A-Z0-9]+\b|\b[A-Z][A-Z0-9_]+ = -E[A-Z0-9]+\b' $product |
        grep -vE '#define (FILE_CRASHED|RESTIC_(FAILED|FULL|DISCONNECTED)) ')"
claim "every header has an include guard named after its path" "$(awk '
    function check() { if (file != "" && seen != 2) print file ": " guard }
    FNR == 1 {
        check()
        file = FILENAME; seen = 0
        guard = toupper(FILENAME); gsub(/[\/.]/, "_", guard); guard = "KVFS_" guard
    }
    $0 == "#ifndef " guard || $0 == "#define " guard { seen++ }
    END { check() }' $(grep '\.h$' <<<"$sources"))"
claim "every file begins with a comment that gives its name and purpose" "$(awk '
    FNR == 1 { name = FILENAME; sub(/.*\//, "", name); said = 0 }
    FNR <= 2 && (index($0, "/* " name " - ") == 1 || index($0, " * " name " - ") == 1) { said = 1 }
    FNR == 2 && !said { print FILENAME }' $sources)"
claim "no line is longer than 100 columns, and none has a tab" \
    "$(awk 'length($0) > 100 || /\t/ { print FILENAME ":" FNR ": " length($0) }' $sources)"
claim "no product function is longer than 80 lines" "$(awk '
    FNR == 1 { start = 0 }
    /^\{/ { start = FNR }
    /^\}/ { if (start && FNR - start > 80) print FILENAME ":" start ": " FNR - start; start = 0 }' $product)"
claim "no folder of the product has more than 45 files" \
    "$(find common node fs ctl csi -type f -printf '%h\n' | sort | uniq -c | awk '$1 > 45 { print $2 ": " $1 }')"
previous=$(sed -nE 's/^#define RELEASE_PREVIOUS RELEASE\(([0-9]+), ([0-9]+)\)$/\1.\2/p' common/proto/release.h)
claim "each mark of code to delete is on one line, and reads \"Only for $previous.0:\"" \
    "$(grep -rnIE 'Only for$|[Oo]nly for [0-9]+\.[0-9]' common node fs ctl csi tests bench packaging |
        grep -vF "Only for $previous.0:")"
claim "no code asks for a release that every peer has" "$(grep -nE 'release_is_at_least.*RELEASE\(' $product |
    awk -F'RELEASE[(]' -v previous="$previous" '
        { split($2, wanted, /[,)]/); split(previous, least, ".") }
        wanted[1] * 1000 + wanted[2] <= least[1] * 1000 + least[2]')"
claim "no trailing white space" "$(grep -nE '[[:space:]]+$' $sources)"
[ $failures -eq 0 ]
