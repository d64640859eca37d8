/* fuzz_usage.c - the decoder of usage tables, their search, and the parser of sizes. */
#include <stdlib.h>
#include <string.h>

#include "common/base/hash.h"
#include "common/base/quantity.h"
#include "common/proto/usage/usage_table.h"
#include "tests/fuzz/fuzz.h"

static void check_search(const struct usage_table *t, struct span key)
{
    const struct usage_row *found = usage_table_innermost(t, key);

    for (size_t i = t->n; i-- > 0;) {
        if (span_has_prefix(key, t->rows[i].prefix)) {
            CLAIM(found == &t->rows[i]);
            found = found->outer;
        }
    }
    CLAIM(found == NULL);
}

/* Adds the checksum, which no mutation would find. */
static void check_table(struct span input)
{
    struct buf bytes = {0}, again = {0};
    struct usage_table t;

    buf_add_span(&bytes, input);
    buf_u64(&bytes, hash_xxh3(input));
    if (usage_table_decode(buf_span(&bytes), &t) == 0) {
        usage_table_encode(&again, &t);
        CLAIM(span_eq(buf_span(&again), buf_span(&bytes)));
        for (size_t i = 0; i < t.n; i++)
            check_search(&t, t.rows[i].prefix);
        usage_table_fini(&t);
    }
    buf_fini(&bytes);
    buf_fini(&again);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char *text = strndup(size > 0 ? (const char *)data : "", size);
    int64_t n;

    check_table(span_of(data, size));
    CLAIM(text != NULL);
    if (quantity_parse(text, QUANTITY_BYTES, &n) == 0)
        CLAIM(n >= 0 && n <= QUANTITY_MAX && strstr(quantity_exact(n).text, " bytes") != NULL);
    free(text);
    return 0;
}
