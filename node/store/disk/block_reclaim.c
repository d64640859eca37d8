/*
 * block_reclaim.c - gives back the space of dropped blocks.
 *
 * A pack without live blocks is removed; any other gets holes punched where its dead blocks were.
 * Unlike rewriting the pack, that copies nothing, moves no block, and works on a full disk. What is
 * live is looked up afresh, so there is no count that could go wrong, and a step that a crash
 * interrupted is simply repeated.
 */
#include "node/store/disk/blocks.h"

#include <errno.h>

#include "common/base/clock.h"
#include "node/store/disk/block_rows.h"

#define STEP_ROWS 64u
/* The tables are compacted once inline garbage has this size, and is this part of them. */
#define GARBAGE_LEN_MIN (1u << 20)
#define GARBAGE_PART 6u
#define BUSY_GARBAGE_PART 2u
#define BUSY_US 1000000u
#define STEP_TABLES_LEN (128u << 20) /* roughly what one step of that rewrites */
#define N_SLICES 0x10000u            /* by the first two bytes of a series, which are random */

struct pack {
    uint64_t id;
    struct buf live; /* struct value_extent */
};

static int find_live(struct disk *s, struct pack *p)
{
    struct rocks_slice refs = ROCKS_SLICE_NONE;
    int err = row_get(s->rocks, row_of_pack(p->id), &refs);

    for (unsigned i = 0; err == 0 && i < block_n_refs(refs.bytes); i++) {
        struct location at;

        err = location_get(s->rocks, block_ref_at(refs.bytes, i), &at);
        if (err == 0 && at.kind == LOCATION_PACK && at.pack == p->id) {
            struct value_extent extent = {at.offset, at.len};

            buf_add(&p->live, &extent, sizeof(extent));
        }
    }
    rocks_slice_fini(&refs);
    return err < 0 ? err : p->live.err;
}

/* Waits until neither a crash nor a running read can need the blocks that are dead by now. */
static int quiesce(struct disk *s)
{
    pthread_rwlock_wrlock(&s->pack_readers);
    pthread_rwlock_unlock(&s->pack_readers);
    return s->mode == STORE_FSYNC_ALWAYS ? 0 : rocks_sync(s->rocks);
}

static int shrink(struct disk *s, struct pack *p, struct rocks_batch *batch)
{
    if (p->live.len > 0)
        return value_dir_punch(s->values, p->id, (struct value_extent *)(void *)p->live.data,
                               p->live.len / sizeof(struct value_extent));
    value_dir_remove(s->values, p->id);
    row_delete(batch, row_of_pack(p->id));
    return 0;
}

/* Reclaims the packs that these rows of the kind ROW_GARBAGE name, and deletes the rows. */
static int reclaim_packs(struct disk *s, const struct row_key *rows, unsigned n_rows)
{
    struct rocks_batch *batch = rocks_batch_new(s->rocks);
    struct pack packs[STEP_ROWS];
    unsigned n = 0;
    int err = batch != NULL ? 0 : -ENOMEM;

    reserve_yield(s->reserve);
    for (unsigned i = 0; i < n_rows && err == 0; i++) {
        row_delete(batch, rows[i]);
        if (n > 0 && packs[n - 1].id == row_pack(rows[i]))
            continue;
        packs[n] = (struct pack){.id = row_pack(rows[i])};
        err = find_live(s, &packs[n++]);
    }
    if (err == 0)
        err = quiesce(s);
    for (unsigned i = 0; i < n; i++) {
        if (err == 0)
            err = shrink(s, &packs[i], batch);
        buf_fini(&packs[i].live);
    }
    if (err == 0)
        err = disk_write(s, batch);
    rocks_batch_free(batch);
    return err;
}

/* The last slice also has the index blocks, and all rows that are not bytes. */
static struct row_key slice_start(uint64_t slice)
{
    struct block_ref ref = {.series = {(uint8_t)(slice >> 8), (uint8_t)slice}};

    return slice < N_SLICES ? row_of_block(ROW_BYTES, ref) : row_of_garbage(UINT64_MAX, UINT64_MAX);
}

static bool is_worth_compacting(struct disk *s, uint64_t garbage, uint64_t size)
{
    bool is_full = reserve_is_full(s->reserve);

    return garbage >= GARBAGE_LEN_MIN && (is_full || garbage >= size / GARBAGE_PART);
}

/*
 * While a program keeps replacing blocks, most of those that are still live will be garbage within
 * a lease time. Copying them now would take the disk away from its commits.
 */
static bool is_better_later(struct disk *s, uint64_t garbage, uint64_t size)
{
    return size > STEP_TABLES_LEN && garbage < size / BUSY_GARBAGE_PART &&
           clock_now_us() < atomic_load(&s->inline_put_us) + BUSY_US &&
           reserve_has_spare(s->reserve, size);
}

/* RocksDB compacts only as new writes come in, so a quiet node would keep its garbage. */
static int compact_tables(struct disk *s)
{
    uint64_t garbage = atomic_load(&s->inline_garbage), size, end;
    struct row_key from = slice_start(s->next_slice), to;
    int err = rocks_family_size(s->rocks, ROCKS_STATE, &size);

    if (err < 0 || (s->next_slice == 0 && !is_worth_compacting(s, garbage, size)))
        return err;
    if (s->next_slice == 0 && is_better_later(s, garbage, size))
        return -EAGAIN;
    /* On a full disk, the logs may hold the very room that compaction needs. */
    err = reserve_has_room(s->reserve) ? rocks_flush(s->rocks) : -ENOSPC;
    if (err < 0)
        return err;
    if (!reserve_lets_rewrite(s->reserve, false))
        return -ENOSPC;
    end = s->next_slice + N_SLICES / (size / STEP_TABLES_LEN + 1) + 1;
    to = slice_start(end);
    err = rocks_compact(s->rocks, ROCKS_STATE, span_of(from.bytes, from.len),
                        span_of(to.bytes, to.len));
    if (err < 0)
        return err;
    if (s->next_slice == 0)
        atomic_fetch_sub(&s->inline_garbage, garbage);
    s->next_slice = end < N_SLICES ? (unsigned)end : 0;
    return 1;
}

int disk_reclaim_packs(struct disk *s)
{
    struct row_key rows[STEP_ROWS];
    int ret = row_list(s->rocks, row_first(ROW_GARBAGE), rows, STEP_ROWS);

    if (ret <= 0)
        return ret;
    ret = reclaim_packs(s, rows, (unsigned)ret);
    return ret < 0 ? ret : 1;
}

int disk_blocks_compact(struct store *base)
{
    int ret = disk_reclaim_packs(disk_of(base));

    return ret == 0 ? compact_tables(disk_of(base)) : ret;
}
