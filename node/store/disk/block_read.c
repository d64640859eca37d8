/*
 * block_read.c - finds, reads and lists blocks.
 *
 * A block leaves the queue only after it has reached the database, so lookups try the queue first.
 */
#include "node/store/disk/blocks.h"

#include <errno.h>
#include <stddef.h>
#include <string.h>
#include <unistd.h>

#include "node/store/disk/block_rows.h"
#include "node/store/feature.h"

/* One call of blocks_get(). */
struct reading {
    struct disk *disk;
    const struct block_ref *refs;
    int *lens;
    unsigned n, done;
    uint8_t hidden; /* a block with this flag counts as absent */
    uint8_t *to;    /* where block `done` goes */
};

static void advance(struct reading *r, int len)
{
    r->lens[r->done++] = len;
    if (len > 0)
        r->to += len;
}

/* Counts the blocks after the next one that were written with it, in this order. */
static unsigned count_followers(const struct reading *r)
{
    const struct block_ref *refs = r->refs + r->done;
    unsigned n = 0;

    while (r->done + n + 1 < r->n && n < BLOCK_FETCH_MAX &&
           memcmp(&refs[n], &refs[n + 1], offsetof(struct block_ref, number)) == 0 &&
           memcmp(refs[n].number, refs[n + 1].number, sizeof(refs->number)) < 0)
        n++;
    return n;
}

/* Reads the next block, and with the same call those that follow it in its pack. */
static int read_packed(struct reading *r, struct location first)
{
    struct disk *s = r->disk;
    int fd = value_dir_read(s->values, first.pack);
    unsigned start = r->done, end = start + 1;
    unsigned n_followers = count_followers(r);
    struct location followers[BLOCK_FETCH_MAX];
    size_t len = first.len;
    ssize_t got;
    int n_found;

    if (fd == -ENOENT || fd == -EIO || fd == -EUCLEAN) {
        advance(r, -EBADMSG);
        return 0;
    }
    if (fd < 0)
        return fd;
    r->lens[start] = (int)first.len;
    n_found = n_followers > 0 ? location_scan(s->rocks, r->refs + end, n_followers, followers) : 0;
    for (int i = 0; i < n_found; i++, end++) {
        struct location at = followers[i];

        if (block_queue_get(s->queue, r->refs[end], NULL) >= 0 || at.kind != LOCATION_PACK ||
            at.pack != first.pack || at.offset != first.offset + len || (at.flags & r->hidden))
            break;
        r->lens[end] = (int)at.len;
        len += at.len;
    }
    got = TEMP_FAILURE_RETRY(pread(fd, r->to, len, first.offset));
    if (got < (ssize_t)first.len) /* the bad sector may be another block's */
        got = TEMP_FAILURE_RETRY(pread(fd, r->to, first.len, first.offset));
    close(fd);
    while (r->done < end && got >= r->lens[r->done]) {
        got -= r->lens[r->done];
        advance(r, r->lens[r->done]);
    }
    if (r->done == start)
        advance(r, -EBADMSG);
    return 0;
}

/* Reads the next block if it is inline. Returns 1 if so, 0 if not, or -errno. */
static int read_inline(struct reading *r)
{
    struct rocks_slice row;
    int err = row_get(r->disk->rocks, row_of_block(ROW_BYTES, r->refs[r->done]), &row);

    if (err < 0 || row.bytes.data == NULL)
        return err;
    if (row.bytes.len > BLOCK_LEN_MAX) {
        advance(r, -EBADMSG);
    } else {
        memcpy(r->to, row.bytes.data, row.bytes.len);
        advance(r, (int)row.bytes.len);
    }
    rocks_slice_fini(&row);
    return 1;
}

/* Reads at least one block. Tries again if the block became inline between the two lookups. */
static int read_next(struct reading *r)
{
    struct block_ref ref = r->refs[r->done];
    struct location at = {.kind = LOCATION_INLINE};
    int ret = block_queue_get(r->disk->queue, ref, r->to);

    if (ret >= 0) {
        advance(r, ret);
        return 0;
    }
    for (unsigned i = 0; i < GET_TRIES && at.kind == LOCATION_INLINE; i++) {
        /* Only the location tells whether a data block is retired. */
        ret = ref.level > 0 || i > 0 || !feature_is_used(&r->disk->base, FEATURE_SHARDS)
                  ? read_inline(r)
                  : 0;
        if (ret == 0)
            ret = location_get(r->disk->rocks, ref, &at);
        if (at.flags & r->hidden)
            at.kind = LOCATION_ABSENT;
        if (ret != 0)
            return ret < 0 ? ret : 0;
    }
    if (at.kind == LOCATION_PACK)
        return read_packed(r, at);
    advance(r, at.kind == LOCATION_ABSENT ? -ENOENT : -EBADMSG);
    return 0;
}

static int read_all(struct reading r)
{
    int err = 0;

    pthread_rwlock_rdlock(&r.disk->pack_readers);
    while (r.done < r.n && err == 0)
        err = read_next(&r);
    pthread_rwlock_unlock(&r.disk->pack_readers);
    return err;
}

int disk_blocks_get(struct store *base, const struct block_ref *refs, unsigned n, uint8_t *out,
                    int *lens)
{
    return read_all(
        (struct reading){disk_of(base), refs, lens, n, .hidden = IS_RETIRED, .to = out});
}

int disk_blocks_get_with_retired(struct store *base, const struct block_ref *refs, unsigned n,
                                 uint8_t *out, int *lens)
{
    return read_all((struct reading){disk_of(base), refs, lens, n, .to = out});
}

int disk_blocks_has(struct store *base, const struct block_ref *refs, unsigned n, bool *has)
{
    struct disk *s = disk_of(base);
    int err = 0;

    for (unsigned i = 0; i < n && err == 0; i++) {
        struct location at = {.kind = LOCATION_INLINE};

        if (block_queue_get(s->queue, refs[i], NULL) < 0)
            err = location_get(s->rocks, refs[i], &at);
        has[i] = at.kind != LOCATION_ABSENT && !(at.flags & IS_RETIRED);
    }
    return err;
}

int disk_blocks_list(struct store *base, struct block_ref after, struct block_ref *out,
                     unsigned cap)
{
    struct disk *s = disk_of(base);
    int err = disk_blocks_flush(s);

    return err < 0 ? err : location_list(s->rocks, after, IS_RETIRED, 0, out, cap);
}
