/* block_write.c - puts and drops blocks. Each call is one atomic write of the database. */
#include "node/store/disk/blocks.h"

#include <endian.h>
#include <errno.h>

#include "common/base/clock.h"
#include "common/proto/encodings/compressed.h"
#include "node/store/disk/block_rows.h"
#include "node/store/feature.h"

/* Below this, the two syncs of a new file cost more than writing the bytes twice. */
#define PACK_LEN_MIN (256u << 10)
#define STATE_SAVED "saved"

static bool is_data(const struct block *b)
{
    return b->ref.level == 0;
}

static void count(struct change *c, struct location at, int64_t sign)
{
    c->n_saved += at.flags & IS_SHARD ? 0 : sign * at.saved_len;
    pledge_totals_add(&c->totals, sign, at.flags, at.len, at.saved_len);
}

void change_discard(struct change *c, struct block_ref ref, struct location at)
{
    struct disk *s = c->disk;

    if (at.kind == LOCATION_ABSENT)
        return;
    row_delete(c->batch, row_of_block(ROW_LOCATION, ref));
    if (at.flags & IS_RETIRED)
        row_delete(c->batch, row_of_block(ROW_RETIRED, ref));
    count(c, at, -1);
    if (at.kind != LOCATION_PACK) {
        row_delete(c->batch, row_of_block(ROW_BYTES, ref));
        atomic_fetch_add(&s->inline_garbage, at.len);
    } else if (c->noted.kind != LOCATION_PACK || c->noted.pack != at.pack) {
        row_put(c->batch, row_of_garbage(at.pack, value_dir_next_id(s->values)), (struct span){0});
        c->noted = at;
    }
}

void change_add_flags(struct change *c, struct block_ref ref, struct location at, uint8_t flags)
{
    if (flags & ~at.flags & IS_RETIRED) {
        row_put(c->batch, row_of_block(ROW_RETIRED, ref), (struct span){0});
        c->counts.n_retirements++;
    }
    count(c, at, -1);
    at.flags |= flags;
    count(c, at, 1);
    location_put(c->batch, ref, at);
}

static bool is_repeated(const struct block *blocks, unsigned i)
{
    for (unsigned k = 0; k < i; k++)
        if (block_ref_eq(blocks[k].ref, blocks[i].ref))
            return true;
    return false;
}

/* Discards the stored copy of data block i, and sets the flags and savings of the one at *at. */
static int supersede(struct change *c, const struct block *blocks, unsigned i, struct location *at)
{
    struct block_ref ref = blocks[i].ref;
    struct location old;
    int err = location_get(c->disk->rocks, ref, &old);

    if (err < 0)
        return err;
    if ((old.flags & ~IS_PLEDGED) && is_repeated(blocks, i)) /* the totals must stay exact */
        old.flags = IS_PLEDGED;
    change_discard(c, ref, old);
    c->counts.n_revivals += flags_revive(old.flags);
    at->flags = flags_after_put(old.flags);
    if (c->puts_shards) {
        if (!flags_allow_replace(old.flags) || old.len < at->len)
            return -EAGAIN;
        at->flags |= IS_SHARD;
        at->saved_len = old.len - at->len;
    }
    return 0;
}

static int raise_format(struct change *c)
{
    struct buf format = {0};
    int err = disk_state_get(&c->disk->base, STATE_FORMAT, &format);

    c->disk->has_block_format = err == 0 && format.data[0] >= STORE_FORMAT_BLOCKS;
    if (err == 0 && !c->disk->has_block_format) {
        format.data[0] = STORE_FORMAT_BLOCKS;
        rocks_batch_put(c->batch, ROCKS_STATE, span_str(STATE_FORMAT), buf_span(&format),
                        (struct span){0});
    }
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

        at.saved_len = (uint32_t)block_plain_len(b) - at.len;
        if (is_data(b)) /* an index block is never in a pack, so its rows are just replaced */
            err = supersede(c, blocks, i, &at);
        count(c, at, 1);
        if (pack != NULL && is_data(b)) {
            at.kind = LOCATION_PACK;
            at.pack = value_file_id(pack);
            at.offset = offset;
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

void disk_blocks_load_saved(struct disk *s)
{
    struct buf row = {0};
    struct cursor c;

    (void)disk_state_get(&s->base, STATE_SAVED, &row);
    c = cursor_of(buf_span(&row));
    atomic_store(&s->n_saved, cursor_u64(&c));
    buf_fini(&row);
}

static int change_write(struct change *c)
{
    int64_t sum = (int64_t)atomic_load(&c->disk->n_saved) + c->n_saved;
    uint64_t n_saved = sum > 0 ? (uint64_t)sum : 0, row = htole64(n_saved);
    int err;

    disk_pledges_prepare(c);
    if (c->n_saved != 0)
        rocks_batch_put(c->batch, ROCKS_STATE, span_str(STATE_SAVED), span_of(&row, sizeof(row)),
                        (struct span){0});
    err = disk_write(c->disk, c->batch);
    if (err == 0)
        atomic_store(&c->disk->n_saved, n_saved);
    disk_pledges_publish(c, err);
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
        err = change_write(&c);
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

int change_begin(struct disk *s, struct change *out)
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

int change_end(struct change *c, int err)
{
    if (err == 0 && !rocks_batch_is_empty(c->batch))
        err = change_write(c);
    else if (err == 0)
        disk_pledges_publish(c, 0);
    block_queue_release(c->disk->queue);
    rocks_batch_free(c->batch);
    return err;
}

/* n_revivals is NULL unless the blocks are shards: see replace() in pledges.h. */
static int put_rows(struct disk *s, const struct block *blocks, unsigned n,
                    const struct store_file *pack, const uint64_t *n_revivals)
{
    bool is_whole_pack = pack != NULL && n_revivals == NULL;
    bool is_promising = is_whole_pack && s->base.compresses && plain_pack_is_promising(blocks, n);
    struct change c;
    int err = change_begin(s, &c);

    if (err < 0)
        return err;
    c.puts_shards = n_revivals != NULL;
    if (c.puts_shards && *n_revivals != s->pledges.counts.n_revivals)
        return change_end(&c, -EAGAIN);
    if (is_whole_pack)
        whole_packs_add(&c, value_file_id(pack));
    if (is_promising)
        row_put(c.batch, row_of_plain_pack(value_file_id(pack)), (struct span){0});
    err = change_end(&c, add_rows(&c, blocks, n, pack));
    if (is_promising)
        plain_packs_note_put(&s->plain_packs);
    return err;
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

/* Takes the file, which has just been begun. */
static int finish_pack(struct disk *s, struct store_file *pack, const struct block *blocks,
                       unsigned n, const uint64_t *n_revivals)
{
    int err = fill_pack(pack, blocks, n);

    if (err == 0) {
        err = put_rows(s, blocks, n, pack, n_revivals);
        if (err < 0 && err != -ENOMEM && err != -EAGAIN)
            disk_doubt_file(s, pack, err);
    }
    if (err == 0)
        value_file_keep(pack);
    else
        value_file_abort(pack);
    return err;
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
        err = finish_pack(s, pack, blocks, n, NULL);
    return err == -EDQUOT ? -ENOSPC : err;
}

int disk_blocks_repack(struct disk *s, const struct block *blocks, unsigned n,
                       const uint64_t *n_revivals)
{
    struct store_file *pack = NULL;
    uint64_t len = 0;
    int err;

    for (unsigned i = 0; i < n; i++)
        len += blocks[i].bytes.len;
    err = value_file_begin(s->values, len, &pack);
    if (err < 0)
        return err;
    value_file_force_sync(pack);
    return finish_pack(s, pack, blocks, n, n_revivals);
}

static int put(struct disk *s, const struct block *blocks, unsigned n, bool sync,
               enum caching caching)
{
    uint64_t len = 0, data_len = 0, plain_len = 0;

    for (unsigned i = 0; i < n; i++) {
        len += blocks[i].bytes.len;
        data_len += is_data(&blocks[i]) ? blocks[i].bytes.len : 0;
        plain_len += is_data(&blocks[i]) ? block_plain_len(&blocks[i]) : 0;
        if (blocks[i].bytes.len > BLOCK_LEN_MAX || len > UINT32_MAX)
            return -EFBIG;
    }
    if (atomic_load(&s->broken))
        return -EIO;
    if (plain_len >= PACK_LEN_MIN)
        return put_pack(s, blocks, n, data_len, caching);
    if (len > 0 && !reserve_admits(s->reserve, len, true))
        return -ENOSPC;
    if (!block_queue_add(s->queue, blocks, n))
        return put_rows(s, blocks, n, NULL, NULL);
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
    return put_rows(s, blocks, n, NULL, NULL);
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
    for (unsigned i = 0; i < n && err == 0; i++) {
        struct location at = {.kind = LOCATION_ABSENT};

        err = location_get(s->rocks, refs[i], &at);
        if (flags_after_drop(at.flags) != 0)
            change_add_flags(&c, refs[i], at, flags_after_drop(at.flags));
        else
            change_discard(&c, refs[i], at);
    }
    return change_end(&c, err);
}
