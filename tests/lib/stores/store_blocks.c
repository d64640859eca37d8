/* store_blocks.c - sample blocks for the tests of the stores. */
#include "tests/lib/stores/store_blocks.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/hash.h"

struct sample *sample_new(uint64_t seed, unsigned n)
{
    struct block_series series = block_series_of(hash_fmix64(seed + 1), seed);
    struct sample *b = malloc(sizeof(*b) + (size_t)n * BLOCK_LEN_MAX);
    uint64_t counter = seed << 32;
    uint8_t *to;

    assert(b != NULL && n <= SAMPLE_MAX);
    b->n = n;
    to = b->bytes;
    for (unsigned i = 0; i < n; i++) {
        unsigned level = i + 1 == n;
        struct span bytes = span_of(to, level > 0 || i % 5 == 1 ? 1200 : BLOCK_LEN_MAX);

        for (; to < bytes.data + bytes.len; to += sizeof(uint64_t))
            memcpy(to, &(uint64_t){hash_fmix64(++counter)}, sizeof(uint64_t));
        b->refs[i] = block_name(&series, level, bytes);
        b->blocks[i] = (struct block){.ref = b->refs[i], .bytes = bytes};
    }
    return b;
}

int sample_put(struct store *s, const struct sample *b, bool sync)
{
    return s->ops->blocks_put(s, b->blocks, b->n, sync);
}

struct sample_found sample_read(struct store *s, const struct sample *b)
{
    uint8_t *bytes = malloc((size_t)b->n * BLOCK_LEN_MAX), *at = bytes;
    struct sample_found found = {0};
    int lens[SAMPLE_MAX], err;

    assert(bytes != NULL);
    err = s->ops->blocks_get(s, b->refs, b->n, bytes, lens);
    assert(err == 0);
    for (unsigned i = 0; i < b->n; i++) {
        struct span got = span_of(at, lens[i] < 0 ? 0 : (size_t)lens[i]);

        if (lens[i] == -ENOENT)
            found.absent++;
        else if (span_eq(got, b->blocks[i].bytes))
            found.intact++;
        else
            found.damaged++;
        at += got.len;
    }
    free(bytes);
    return found;
}

int compact_blocks(struct store *s)
{
    int more = s->ops->blocks_compact != NULL;

    while (more > 0)
        more = s->ops->blocks_compact(s);
    return more;
}
