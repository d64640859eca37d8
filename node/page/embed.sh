#!/bin/bash
# embed.sh FILE... - prints the C source of the table in node/page/files.h.
set -euo pipefail
declare -A types=([html]=text/html [css]=text/css [js]=text/javascript [json]=application/json [svg]=image/svg+xml)

echo '#include "node/page/files.h"'
echo 'const struct page_file page_files[] = {'
for file; do
    echo "{\"${file##*/}\", \"${types[${file##*.}]}; charset=utf-8\", {(const uint8_t[]){"
    od -An -v -tu1 "$file" | sed 's/[0-9]\+/&,/g'
    echo "}, $(wc -c <"$file")}},"
done
echo '{0}};'
