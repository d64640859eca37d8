/* redis_blocks.c - blocks in a Redis: a string each, and a sorted set of their references. */
#include "node/store/redis/redis_blocks.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>

/* Blocks in a script that moves their bytes. Redis serves nobody else while it runs. */
#define BATCH_MAX 32u
static_assert(2 * BATCH_MAX <= REDIS_ARGS_MAX, "a reference and its bytes for each block");

static int run_on_refs(struct redis_pool *p, enum redis_script script, const struct block_ref *refs,
                       size_t n, struct redis_reply **out)
{
    struct span args[REDIS_ARGS_MAX] = {{0}};

    for (size_t i = 0; i < n; i++)
        args[i] = span_of(&refs[i], sizeof(refs[i]));
    return redis_pool_run(p, script, args, n, out, NULL);
}

int redis_blocks_put(struct redis_values *vs, enum redis_script script, const struct block *blocks,
                     unsigned n)
{
    for (size_t at = 0; at < n; at += BATCH_MAX) {
        size_t count = MIN(n - at, BATCH_MAX);
        struct span args[2 * BATCH_MAX];
        struct redis_reply *r;
        int err;

        for (size_t i = 0; i < count; i++) {
            args[2 * i] = span_of(&blocks[at + i].ref, sizeof(struct block_ref));
            args[2 * i + 1] = blocks[at + i].bytes;
        }
        err = redis_values_run(vs, script, args, 2 * count, &r, NULL);
        if (err < 0)
            return err;
        redis_reply_free(r);
    }
    return 0;
}

int redis_blocks_drop(struct redis_pool *p, const struct block_ref *refs, unsigned n)
{
    for (size_t at = 0; at < n; at += REDIS_ARGS_MAX) {
        struct redis_reply *r;
        int err = run_on_refs(p, REDIS_BLOCKS_DROP, refs + at, MIN(n - at, REDIS_ARGS_MAX), &r);

        if (err < 0)
            return err;
        redis_reply_free(r);
    }
    return 0;
}

int redis_blocks_has(struct redis_pool *p, const struct block_ref *refs, unsigned n, bool *has)
{
    for (size_t at = 0; at < n; at += REDIS_ARGS_MAX) {
        size_t count = MIN(n - at, REDIS_ARGS_MAX);
        struct redis_reply *r;
        int err = run_on_refs(p, REDIS_BLOCKS_HAS, refs + at, count, &r);

        if (err < 0)
            return err;
        for (size_t i = 0; i < count; i++)
            has[at + i] = redis_reply_number(redis_reply_at(r, 1 + i)) == 1;
        redis_reply_free(r);
    }
    return 0;
}

/* Returns the length of the block, -ENOENT or -EBADMSG. */
static int copy_block(const struct redis_reply *item, uint8_t *out)
{
    struct span bytes = redis_reply_bytes(item);

    if (redis_reply_kind(item) != REDIS_BYTES)
        return redis_reply_number(item) == 0 ? -ENOENT : -EBADMSG;
    if (bytes.len > BLOCK_LEN_MAX)
        return -EBADMSG;
    memcpy(out, bytes.data, bytes.len);
    return (int)bytes.len;
}

int redis_blocks_get(struct redis_pool *p, const struct block_ref *refs, unsigned n, uint8_t *out,
                     int *lens)
{
    for (size_t at = 0; at < n; at += BATCH_MAX) {
        size_t count = MIN(n - at, BATCH_MAX);
        struct redis_reply *r;
        int err = run_on_refs(p, REDIS_BLOCKS_GET, refs + at, count, &r);

        if (err < 0)
            return err;
        for (size_t i = 0; i < count; i++) {
            lens[at + i] = copy_block(redis_reply_at(r, 1 + i), out);
            out += MAX(lens[at + i], 0);
        }
        redis_reply_free(r);
    }
    return 0;
}

int redis_blocks_list(struct redis_pool *p, struct block_ref after, struct block_ref *out,
                      unsigned cap)
{
    const struct redis_reply *refs;
    struct redis_reply *r;
    char count[16];
    size_t n;
    int err;

    (void)snprintf(count, sizeof(count), "%u", cap);
    err = redis_pool_run(p, REDIS_BLOCKS_LIST,
                         (struct span[]){span_of(&after, sizeof(after)), span_str(count)}, 2, &r,
                         NULL);
    if (err < 0)
        return err;
    refs = redis_reply_at(r, 1);
    n = MIN(redis_reply_len(refs), cap);
    for (size_t i = 0; i < n; i++) {
        struct span ref = redis_reply_bytes(redis_reply_at(refs, i));

        if (ref.len != sizeof(*out))
            err = -EBADMSG;
        out[i] = block_ref_at(ref, 0);
    }
    redis_reply_free(r);
    return err < 0 ? err : (int)n;
}
