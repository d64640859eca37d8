#!/bin/bash
# check-imports.sh PROGRAM... - fails, and names the cause, if a program needs a library, a symbol or a symbol version
# that upstream's default builds may lack. The lists come from comparing what Debian 12's libraries export with
# upstream's sources of the same versions. Compare them again before you add a library, or build on another system.
set -eu -o pipefail
export LC_ALL=C
[ $# -gt 0 ] || { echo "usage: packaging/portable/check-imports.sh PROGRAM..." >&2; exit 2; }

libraries='ld-linux-(x86-64\.so\.2|aarch64\.so\.1)|lib(c|m|stdc\+\+)\.so\.6|libgcc_s\.so\.1|libgnutls\.so\.30'
libraries+='|libarchive\.so\.13|libcurl\.so\.4|libexpat\.so\.1|libjansson\.so\.4|libmicrohttpd\.so\.12'
libraries+='|libnghttp2\.so\.14|libxxhash\.so\.0|libzstd\.so\.1'
libraries+='|libisal\.so\.2' # a release has its own copy
# Only the toolchain and GnuTLS give their symbols the same versions in every build.
versioned='.*@(GLIBC|GLIBCXX|CXXABI|GCC|GNUTLS)_[0-9][0-9._]*'
unversioned='(archive_|curl_|XML_|json_|MHD_|nghttp2_|XXH|ZSTD_|ZDICT_|ec_|gf_)[^@]*'
# xxHash and GnuTLS 3.8 have the first two only on request. Debian has backported the functions of nghttp2.
only_debian='XXH.*_dispatch|gnutls_srp_.*|nghttp2_option_set_(max_continuations|stream_reset_rate_limit)'

# A weak symbol may be missing, but its version may not.
needed_symbols() {
    readelf --wide --dyn-syms "$1" | sed 's/\[VARIANT_PCS\]//' |
        awk '$7 == "UND" && $8 != "" && ($5 != "WEAK" || $8 ~ /@/) { print $8 }'
}

status=0
for program; do
    needed=$(readelf --dynamic "$program" | sed -n 's/.*(NEEDED).*\[\(.*\)\]/\1/p')
    symbols=$(needed_symbols "$program")
    for name in $(grep -vxE "$libraries" <<<"$needed"
                  grep -vxE "$versioned|$unversioned" <<<"$symbols"
                  grep -xE "$only_debian" <<<"$symbols"); do
        echo "check-imports.sh: $program needs $name, which other distributions may lack" >&2
        status=1
    done
done
exit $status
