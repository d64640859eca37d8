/* block_write.c - puts and drops blocks. Each call is one atomic write of the database. */
#include "node/store/disk/blocks.h"

#include <errno.h>

#include "common/base/clock.h"
#include "node/store/disk/block_rows.h"

/* Below this, the two syncs of a new file cost more than writing the bytes twice. */
#define PACK_LEN_MIN (256u << 10)

/* One write in the making. Only the writer of the queue makes one, so its lookups stay true. */
struct change {
    struct disk *disk;
    struct rocks_batch *batch;
    struct location noted; /* the last location whose pack got a ROW_GARBAGE */
};

static bool is_data(const struct block *b)
{
    return b->ref.level == 0;
}

/* Turns the stored copy of a block, if there is one, into garbage. */
static int discard(struct change *c, struct block_ref ref)
{
    struct disk *s = c->disk;
    struct location at;
    int err = location_get(s->rocks, ref, &at);

    if (err < 0 || at.kind == LOCATION_ABSENT)
        return err;
    row_delete(c->batch, row_of_block(ROW_LOCATION, ref));
    if (at.kind != LOCATION_PACK) {
        row_delete(c->batch, row_of_block(ROW_BYTES, ref));
        atomic_fetch_add(&s->inline_garbage, at.len);
    } else if (c->noted.kind != LOCATION_PACK || c->noted.pack != at.pack) {
        row_put(c->batch, row_of_garbage(at.pack, value_dir_next_id(s->values)), (struct span){0});
        c->noted = at;
    }
    return 0;
}

static int raise_format(struct change *c)
{
    static const uint8_t needed = DISK_FORMAT_BLOCKS;
    struct buf format = {0};
    int err = disk_state_get(&c->disk->base, "format", &format);

    c->disk->has_block_format = err == 0 && format.data[0] >= needed;
    if (err == 0 && !c->disk->has_block_format)
        rocks_batch_put(c->batch, ROCKS_STATE, span_str("format"), span_of(&needed, 1),
                        (struct span){0});
    buf_fini(&format);
    return err;
}

/* Adds the rows of blocks. pack: the file that has their data blocks; NULL: all are inline. */
static int add_rows(struct change *c, const struct block *blocks, unsigned n,
                    const struct store_file *pack)
{
    struct buf packed = {0};
    uint32_t offset = 0;
    int err = c->disk->has_block_format ? 0 : raise_format(c);

    for (unsigned i = 0; i < n && err == 0; i++) {
        const struct block *b = &blocks[i];
        struct location at = {.kind = LOCATION_INLINE, .len = (uint32_t)b->bytes.len};

        if (is_data(b)) /* an index block is never in a pack, so its rows are just replaced */
            err = discard(c, b->ref);
        if (pack != NULL && is_data(b)) {
            at = (struct location){LOCATION_PACK, at.len, offset, value_file_id(pack)};
            offset += at.len;
            block_ref_encode(&packed, b->ref);
        } else {
            row_put(c->batch, row_of_block(ROW_BYTES, b->ref), b->bytes);
        }
        location_put(c->batch, b->ref, at);
    }
    if (pack != NULL)
        row_put(c->batch, row_of_pack(value_file_id(pack)), buf_span(&packed));
    else
        atomic_store(&c->disk->inline_put_us, clock_now_us());
    if (err == 0)
        err = packed.err;
    buf_fini(&packed);
    return err;
}

int disk_write_after_blocks(struct disk *s, struct rocks_batch *batch)
{
    struct change c = {.disk = s, .batch = batch};
    struct block queued[BLOCK_QUEUE_MAX];
    unsigned n;
    int err;

    if (!block_queue_acquire_if_pending(s->queue))
        return rocks_batch_is_empty(batch) ? 0 : disk_write(s, batch);
    n = block_queue_peek(s->queue, queued);
    err = add_rows(&c, queued, n, NULL);
    if (err == 0)
        err = disk_write(s, batch);
    if (err == 0)
        block_queue_pop(s->queue, n);
    block_queue_release(s->queue);
    return err;
}

int disk_blocks_flush(struct disk *s)
{
    struct rocks_batch *batch = rocks_batch_new(s->rocks);
    int err = batch != NULL ? disk_write_after_blocks(s, batch) : -ENOMEM;

    rocks_batch_free(batch);
    return err;
}

/* Begins a change that comes after all queued blocks. On success, change_end() must follow. */
static int change_begin(struct disk *s, struct change *out)
{
    int err = disk_blocks_flush(s);

    if (err < 0)
        return err;
    *out = (struct change){.disk = s, .batch = rocks_batch_new(s->rocks)};
    if (out->batch == NULL)
        return -ENOMEM;
    block_queue_acquire(s->queue);
    return 0;
}

/* Writes the change, unless err says that making it has failed. */
static int change_end(struct change *c, int err)
{
    if (err == 0 && !rocks_batch_is_empty(c->batch))
        err = disk_write(c->disk, c->batch);
    block_queue_release(c->disk->queue);
    rocks_batch_free(c->batch);
    return err;
}

static int put_rows(struct disk *s, const struct block *blocks, unsigned n,
                    const struct store_file *pack)
{
    struct change c;
    int err = change_begin(s, &c);

    return err < 0 ? err : change_end(&c, add_rows(&c, blocks, n, pack));
}

/* Writes and syncs the data blocks, with one call for those that are adjacent in memory. */
static int fill_pack(struct store_file *pack, const struct block *blocks, unsigned n)
{
    struct span run = {0};
    int err = 0;

    for (unsigned i = 0; i < n && err == 0; i++) {
        if (!is_data(&blocks[i]))
            continue;
        if (run.len > 0 && run.data + run.len == blocks[i].bytes.data) {
            run.len += blocks[i].bytes.len;
        } else {
            err = value_file_write(pack, run);
            run = blocks[i].bytes;
        }
    }
    if (err == 0)
        err = value_file_write(pack, run);
    return err < 0 ? err : value_file_finish(pack);
}

enum caching { CACHED, UNCACHED };

static int put_pack(struct disk *s, const struct block *blocks, unsigned n, uint64_t data_len,
                    enum caching caching)
{
    struct store_file *pack = NULL;
    int err = disk_file_begin(&s->base, data_len, &pack);

    if (err == 0 && caching == UNCACHED)
        value_file_skip_cache(pack);
    if (err == 0)
        err = fill_pack(pack, blocks, n);
    if (err == 0) {
        err = put_rows(s, blocks, n, pack);
        if (err < 0 && err != -ENOMEM)
            disk_doubt_file(s, pack, err);
    }
    if (err == 0)
        value_file_keep(pack);
    else
        value_file_abort(pack);
    return err == -EDQUOT ? -ENOSPC : err;
}

static int put(struct disk *s, const struct block *blocks, unsigned n, bool sync,
               enum caching caching)
{
    uint64_t len = 0, data_len = 0;

    for (unsigned i = 0; i < n; i++) {
        len += blocks[i].bytes.len;
        data_len += is_data(&blocks[i]) ? blocks[i].bytes.len : 0;
        if (blocks[i].bytes.len > BLOCK_LEN_MAX || len > UINT32_MAX)
            return -EFBIG;
    }
    if (atomic_load(&s->broken))
        return -EIO;
    if (data_len >= PACK_LEN_MIN)
        return put_pack(s, blocks, n, data_len, caching);
    if (len > 0 && !reserve_admits(s->reserve, len, true))
        return -ENOSPC;
    if (!block_queue_add(s->queue, blocks, n))
        return put_rows(s, blocks, n, NULL);
    return sync ? disk_blocks_flush(s) : 0;
}

int disk_blocks_put(struct store *base, const struct block *blocks, unsigned n, bool sync)
{
    return put(disk_of(base), blocks, n, sync, CACHED);
}

int disk_blocks_put_uncached(struct store *base, const struct block *blocks, unsigned n, bool sync)
{
    return put(disk_of(base), blocks, n, sync, UNCACHED);
}

int disk_blocks_put_essential(struct store *base, const struct block *blocks, unsigned n, bool sync)
{
    struct disk *s = disk_of(base);

    (void)sync; /* the rows are written at once */
    reserve_yield(s->reserve);
    return put_rows(s, blocks, n, NULL);
}

int disk_blocks_drop(struct store *base, const struct block_ref *refs, unsigned n)
{
    struct disk *s = disk_of(base);
    struct change c;
    int err;

    reserve_yield(s->reserve);
    err = change_begin(s, &c);
    if (err < 0)
        return err;
    for (unsigned i = 0; i < n && err == 0; i++)
        err = discard(&c, refs[i]);
    return change_end(&c, err);
}
