/*
 * fuzz_features.c - any bytes as a store's format and list of features. They are refused with a
 * whole, printable message, or name only known features.
 */
#include "tests/fuzz/fuzz.h"

#include <errno.h>
#include <string.h>

#include "node/store/feature.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct cursor c = cursor_of(span_of(data, size));
    struct span format = cursor_bytes(&c, cursor_u8(&c) % 4);
    struct span list = cursor_bytes(&c, cursor_left(&c));
    uint64_t listed = 0, used = 0;
    struct err why = {};
    int err = feature_list_decode(list, &listed, &why);

    if (err == 0) {
        CLAIM((listed == 0) == (list.len == 0));
        CLAIM(list.len == 0 || list.data[list.len - 1] == '\n');
        err = feature_set_in_use(format, listed, &used, &why);
    }
    CLAIM(err == 0 || err == -EPROTO || err == -EILSEQ);
    CLAIM((err == 0) == (why.msg[0] == '\0') && strlen(why.msg) < sizeof(why.msg) - 1);
    for (const char *at = why.msg; *at != '\0'; at++)
        CLAIM(*at >= ' ' && *at <= '~');
    CLAIM(((listed | used) & ~feature_set_known()) == 0);
    return 0;
}
