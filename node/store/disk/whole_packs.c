/*
 * whole_packs.c - the queue of packs to shard, oldest first. A pack may have several rows, and a
 * row may outlast its pack: both only cost a look.
 */
#include "node/store/disk/blocks.h"

#include <errno.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "node/store/shard.h"

#define STATE_WHOLE_PACKS "whole-packs"
#define STEP_ROWS 256U

int whole_packs_load(struct disk *s)
{
    struct buf row = {};
    int err = disk_state_get(&s->base, STATE_WHOLE_PACKS, &row);

    s->whole_packs.extent =
        row.len == 1 && row.data[0] <= WHOLE_PACKS_ALL ? row.data[0] : WHOLE_PACKS_NONE;
    buf_fini(&row);
    return err == -ENOENT ? 0 : err;
}

static void add_row(struct change *c, struct queue_place at)
{
    row_put(c->batch, row_of_whole_pack(at), (struct span){});
    c->counts.n_queued++;
}

void whole_packs_add(struct change *c, uint64_t pack)
{
    if (c->disk->whole_packs.extent != WHOLE_PACKS_NONE)
        add_row(c, (struct queue_place){(uint64_t)time(nullptr), pack});
}

static int set_extent(struct disk *s, uint8_t extent)
{
    int err;

    block_queue_acquire(s->queue);
    err = disk_state_put(&s->base, STATE_WHOLE_PACKS, span_of(&extent, 1));
    if (err == 0)
        s->whole_packs.extent = extent;
    block_queue_release(s->queue);
    s->whole_packs.after = (struct row_key){};
    return err;
}

/* A pack that cannot tell counts as old. */
static uint64_t written_s(struct disk *s, uint64_t pack)
{
    int fd = value_dir_read(s->values, pack);
    struct stat st = {};

    if (fd >= 0) {
        (void)fstat(fd, &st);
        close(fd);
    }
    return st.st_mtime > 0 ? (uint64_t)st.st_mtime : 1;
}

static int add_old_packs(struct disk *s)
{
    struct row_key rows[STEP_ROWS], *after = &s->whole_packs.after;
    struct queue_place places[STEP_ROWS];
    int n = row_list(s->rocks, after->len > 0 ? *after : row_first(ROW_PACK), rows, STEP_ROWS), err;
    struct change c;

    if (n <= 0)
        return n < 0 ? n : set_extent(s, WHOLE_PACKS_ALL);
    for (int i = 0; i < n; i++)
        places[i] = (struct queue_place){written_s(s, row_pack(rows[i])), row_pack(rows[i])};
    err = change_begin(s, &c);
    if (err < 0)
        return err;
    for (int i = 0; i < n; i++)
        add_row(&c, places[i]);
    err = change_end(&c, 0);
    if (err == 0)
        *after = rows[n - 1];
    return err < 0 ? err : 1;
}

int whole_packs_remove(struct store *base, const struct queue_place *places, unsigned n)
{
    struct change c;
    int err = change_begin(disk_of(base), &c);

    if (err < 0)
        return err;
    for (unsigned i = 0; i < n; i++)
        row_delete(c.batch, row_of_whole_pack(places[i]));
    return change_end(&c, 0);
}

static int remove_some(struct disk *s)
{
    struct row_key rows[STEP_ROWS];
    struct queue_place places[STEP_ROWS];
    int n = row_list(s->rocks, row_first(ROW_WHOLE_PACK), rows, STEP_ROWS), err;

    if (n <= 0)
        return n;
    for (int i = 0; i < n; i++)
        places[i] = row_place(rows[i]);
    err = whole_packs_remove(&s->base, places, (unsigned)n);
    return err < 0 ? err : 1;
}

int whole_packs_follow(struct store *base, bool is_wanted)
{
    struct disk *s = disk_of(base);
    int err = 0;

    if (is_wanted != (s->whole_packs.extent != WHOLE_PACKS_NONE))
        err = set_extent(s, is_wanted ? WHOLE_PACKS_NEW : WHOLE_PACKS_NONE);
    if (err < 0 || s->whole_packs.extent == WHOLE_PACKS_ALL)
        return err;
    return is_wanted ? add_old_packs(s) : remove_some(s);
}

int whole_packs_next(struct store *base, struct queue_place *at)
{
    struct row_key row;
    int n = row_list(disk_of(base)->rocks, row_of_whole_pack(*at), &row, 1);

    if (n > 0)
        *at = row_place(row);
    return n;
}

static int check_uncompressed(struct disk *s, uint64_t pack)
{
    struct rocks_slice row = ROCKS_SLICE_NONE;
    int err = s->base.compresses ? row_get(s->rocks, row_of_plain_pack(pack), &row) : 0;

    if (row.bytes.data != nullptr)
        err = -EBUSY;
    rocks_slice_fini(&row);
    return err;
}

int whole_packs_blocks(struct store *base, struct queue_place at, struct buf *out)
{
    struct disk *s = disk_of(base);
    struct rocks_slice refs = ROCKS_SLICE_NONE;
    int err = check_uncompressed(s, at.pack);

    if (err == 0)
        err = row_get(s->rocks, row_of_pack(at.pack), &refs);
    for (unsigned i = 0; err == 0 && i < block_n_refs(refs.bytes); i++) {
        struct block_ref ref = block_ref_at(refs.bytes, i);
        struct location l;

        err = location_get(s->rocks, ref, &l);
        if (err == 0 && l.kind == LOCATION_PACK && l.pack == at.pack &&
            !(l.flags & (IS_RETIRED | IS_SHARD)) && shard_is_worthwhile(l.len + l.saved_len, l.len))
            block_ref_encode(out, ref);
    }
    rocks_slice_fini(&refs);
    return err < 0 ? err : out->err;
}
