/*
 * fuzz_extensions.c - any bytes as a list of extensions. They are refused, or what was decoded is
 * encoded as the same bytes, less the fields that were skipped.
 */
#include "tests/fuzz/fuzz.h"

#include <errno.h>
#include <string.h>

#include "common/proto/extensions.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct cursor c = cursor_of(span_of(data, size));
    struct extensions first, second;
    struct buf again = {0};

    extensions_decode(&c, &first);
    CLAIM(c.err == 0 || c.err == -EBADMSG || c.err == -EPROTO);
    if (c.err < 0)
        return 0;
    CLAIM(size <= EXTENSIONS_LEN_MAX && (first.required & ~first.present) == 0);
    extensions_encode(&again, &first);
    CLAIM(again.err == 0 && (again.len < size || span_eq(buf_span(&again), span_of(data, size))));
    c = cursor_of(buf_span(&again));
    extensions_decode(&c, &second);
    CLAIM(c.err == 0 && second.present == first.present && second.required == first.required);
    CLAIM(memcmp(second.numbers, first.numbers, sizeof(first.numbers)) == 0);
    buf_fini(&again);
    return 0;
}
