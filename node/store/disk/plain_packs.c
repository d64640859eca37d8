/*
 * plain_packs.c - puts the blocks of a pack again, in their compressed form.
 *
 * That is an ordinary put, which turns the old pack into garbage. So a crash at any point leaves
 * each block in one intact form, and at most repeats the work.
 */
#include "node/store/disk/plain_packs.h"

#include <errno.h>
#include <stdlib.h>

#include "common/base/clock.h"
#include "common/proto/encodings/compressed.h"
#include "node/store/disk/blocks.h"

#define STEP_PACKS 16U /* of one step, which rewrites at most one */
#define N_SAMPLES 3U
/* A pack that keeps more of its size is not worth a second write, and slower reads. */
#define KEPT_PERCENT_MAX 40U
#define LULL_US 1000000U
#define WAIT_MAX_US 60000000U /* a node that is never idle compresses as well */
#define RETRY_US 10000000U

/* The compressed form of the blocks that a pack still has. */
struct repacking {
    struct buf blocks; /* struct block; their bytes are placed at the end */
    struct buf bytes;
    uint64_t plain_len;
};

static bool shrinks_enough(uint64_t plain_len, uint64_t len)
{
    return len < plain_len && len * 100 <= plain_len * KEPT_PERCENT_MAX;
}

/* Sampling now spares the disk a read of each pack that does not shrink. */
bool plain_pack_is_promising(const struct block *blocks, unsigned n)
{
    uint8_t room[BLOCK_LEN_MAX];
    uint64_t plain_len = 0, len = 0;
    unsigned stride = n / N_SAMPLES + 1;

    for (unsigned i = 0; i < n; i++)
        if (block_is_compressed(&blocks[i]))
            return false;
    for (unsigned i = stride / 2; i < n; i += stride) {
        struct span compressed = block_compress(&(struct compressor){0}, &blocks[i], room);

        plain_len += blocks[i].bytes.len;
        len += compressed.len > 0 ? compressed.len : blocks[i].bytes.len;
    }
    return shrinks_enough(plain_len, len);
}

void plain_packs_note_put(struct plain_packs *p)
{
    atomic_store(&p->put_us, clock_now_us());
    atomic_fetch_add(&p->n_puts, 1);
}

/* Skips a block that has left the pack. Damage is left to the scrub, with the old pack. */
static int add_block(struct disk *s, uint64_t pack, struct block_ref ref, struct repacking *r)
{
    uint8_t plain[BLOCK_LEN_MAX], room[BLOCK_LEN_MAX];
    struct block b = {.ref = ref};
    struct span compressed;
    struct location at;
    int len = 0, err = location_get(s->rocks, ref, &at);

    if (err == 0 && at.kind == LOCATION_PACK && at.pack == pack)
        err = disk_blocks_get(&s->base, &ref, 1, plain, &len);
    b.bytes = span_of(plain, len > 0 ? (size_t)len : 0);
    if (err < 0 || block_verify(ref, b.bytes) < 0)
        return err;
    r->plain_len += b.bytes.len;
    compressed = block_compress(&(struct compressor){0}, &b, room);
    if (compressed.len > 0)
        b.bytes = compressed;
    buf_add_span(&r->bytes, b.bytes);
    b.bytes.data = NULL;
    buf_add(&r->blocks, &b, sizeof(b));
    return r->bytes.err < 0 ? r->bytes.err : r->blocks.err;
}

static int repack(struct disk *s, struct repacking *r)
{
    struct block *blocks = (struct block *)(void *)r->blocks.data;
    unsigned n = (unsigned)(r->blocks.len / sizeof(*blocks));
    size_t offset = 0;

    for (unsigned i = 0; i < n; i++) {
        blocks[i].bytes.data = r->bytes.data + offset;
        offset += blocks[i].bytes.len;
    }
    return reserve_has_room(s->reserve) ? disk_blocks_repack(s, blocks, n, NULL) : -ENOSPC;
}

/* Returns 1 if the pack was rewritten, 0 if it is to stay as it is, or -errno. */
static int compress_pack(struct disk *s, uint64_t pack)
{
    struct rocks_slice refs = ROCKS_SLICE_NONE;
    struct repacking r = {0};
    int ret = row_get(s->rocks, row_of_pack(pack), &refs);

    for (unsigned i = 0; ret == 0 && i < block_n_refs(refs.bytes); i++)
        ret = add_block(s, pack, block_ref_at(refs.bytes, i), &r);
    if (ret == 0 && shrinks_enough(r.plain_len, r.bytes.len)) {
        ret = repack(s, &r);
        ret = ret < 0 ? ret : 1;
    }
    buf_fini(&r.blocks);
    buf_fini(&r.bytes);
    rocks_slice_fini(&refs);
    return ret;
}

static int compress_some(struct disk *s, const struct row_key *rows, unsigned n)
{
    struct rocks_batch *batch = rocks_batch_new(s->rocks);
    int ret = batch != NULL ? 0 : -ENOMEM, n_rewritten;

    for (unsigned i = 0; ret == 0 && i < n; i++) {
        ret = compress_pack(s, row_pack(rows[i]));
        row_delete(batch, rows[i]);
        s->plain_packs.after = rows[i];
    }
    n_rewritten = ret;
    if (ret >= 0)
        ret = disk_write(s, batch);
    rocks_batch_free(batch);
    while (ret >= 0 && n_rewritten > 0)
        ret = n_rewritten = disk_reclaim_packs(s);
    return ret;
}

static bool must_wait(struct plain_packs *p, uint64_t now_us)
{
    if (now_us >= atomic_load(&p->put_us) + LULL_US) {
        p->waiting_since_us = 0;
        return false;
    }
    if (p->waiting_since_us == 0)
        p->waiting_since_us = now_us;
    return now_us < p->waiting_since_us + WAIT_MAX_US;
}

int plain_packs_compress(struct store *base, bool is_urgent)
{
    struct disk *s = disk_of(base);
    struct plain_packs *p = &s->plain_packs;
    uint64_t now_us = clock_now_us(), n_puts = atomic_load(&p->n_puts);
    struct row_key rows[STEP_PACKS];
    int ret;

    if (!base->compresses || (p->state == PASS_DONE && n_puts == p->n_puts_seen))
        return 0;
    if (now_us < p->retry_us || (must_wait(p, now_us) && !is_urgent) ||
        reserve_is_at_stake(s->reserve))
        return -EAGAIN;
    if (p->state != PASS_RUNNING) {
        p->state = PASS_RUNNING;
        p->n_puts_seen = n_puts;
        p->after = row_first(ROW_PLAIN_PACK);
    }
    ret = row_list(s->rocks, p->after, rows, STEP_PACKS);
    if (ret == 0) {
        p->state = PASS_DONE;
        return n_puts != p->n_puts_seen;
    }
    if (ret > 0)
        ret = compress_some(s, rows, (unsigned)ret);
    if (ret >= 0)
        return 1;
    p->state = PASS_DUE;
    p->retry_us = now_us + RETRY_US;
    return ret;
}
