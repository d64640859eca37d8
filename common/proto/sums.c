/* sums.c - computes the checksums of a value piece by piece. */
#include "common/proto/sums.h"

#include <stdlib.h>

#include "common/base/hash.h"
#include "common/base/limits.h"

struct sums {
    struct hash_stream *hash;
    size_t at; /* bytes of the current chunk so far */
    struct buf list;
};

struct sums *sums_new(void)
{
    struct sums *s = calloc(1, sizeof(*s));

    if (s == NULL)
        return NULL;
    s->hash = hash_stream_new();
    if (s->hash == NULL) {
        sums_free(s);
        return NULL;
    }
    return s;
}

static void end_chunk(struct sums *s)
{
    buf_u64(&s->list, hash_stream_sum(s->hash));
    hash_stream_reset(s->hash);
    s->at = 0;
}

void sums_add(struct sums *s, struct span part)
{
    while (part.len > 0) {
        size_t room = CHUNK_SIZE - s->at, n = part.len < room ? part.len : room;

        hash_stream_add(s->hash, span_of(part.data, n));
        s->at += n;
        if (s->at == CHUNK_SIZE)
            end_chunk(s);
        part = span_of(part.data + n, part.len - n);
    }
}

int sums_end(struct sums *s, struct span *out)
{
    if (s->at > 0)
        end_chunk(s);
    if (s->list.err == 0)
        *out = buf_span(&s->list);
    return s->list.err;
}

void sums_free(struct sums *s)
{
    if (s == NULL)
        return;
    hash_stream_free(s->hash);
    buf_fini(&s->list);
    free(s);
}
