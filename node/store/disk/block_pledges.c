/* block_pledges.c - pledges blocks, replaces them by shards, and releases retired ones. */
#include "node/store/disk/blocks.h"

#include <endian.h>
#include <errno.h>
#include <string.h>

#define STATE_PLEDGES "pledges" /* the fields of struct pledge_totals, as u64 */

/* --- totals ----------------------------------------------------------------------------------- */

int disk_pledges_load(struct disk *s)
{
    struct pledge_totals *t = &s->pledges.totals;
    struct buf row = {};
    int err = disk_state_get(&s->base, STATE_PLEDGES, &row);
    struct cursor c = cursor_of(buf_span(&row));

    t->n_pledged = (int64_t)cursor_u64(&c);
    t->shard_len = (int64_t)cursor_u64(&c);
    t->saved_len = (int64_t)cursor_u64(&c);
    t->retired_len = (int64_t)cursor_u64(&c);
    buf_fini(&row);
    return err == -ENOENT ? 0 : err;
}

static struct pledge_totals totals_after(const struct change *c)
{
    const struct pledge_totals *a = &c->disk->pledges.totals, *b = &c->totals;

    return (struct pledge_totals){a->n_pledged + b->n_pledged, a->shard_len + b->shard_len,
                                  a->saved_len + b->saved_len, a->retired_len + b->retired_len};
}

void disk_pledges_prepare(struct change *c)
{
    struct pledge_totals t = totals_after(c);
    uint64_t row[] = {htole64(t.n_pledged), htole64(t.shard_len), htole64(t.saved_len),
                      htole64(t.retired_len)};

    if (memcmp(&c->totals, &(struct pledge_totals){}, sizeof(t)) != 0)
        rocks_batch_put(c->batch, ROCKS_STATE, span_str(STATE_PLEDGES), span_of(row, sizeof(row)),
                        (struct span){});
}

/* A write that has failed may be stored all the same, so its events count. */
void disk_pledges_publish(const struct change *c, int err)
{
    struct disk *s = c->disk;

    pthread_mutex_lock(&s->pledges.lock);
    if (err == 0)
        s->pledges.totals = totals_after(c);
    s->pledges.counts.n_retirements += c->counts.n_retirements;
    s->pledges.counts.n_queued += c->counts.n_queued;
    s->pledges.counts.n_revivals += c->counts.n_revivals;
    pthread_mutex_unlock(&s->pledges.lock);
}

static struct pledge_totals get_totals(struct store *base)
{
    struct disk *s = disk_of(base);
    struct pledge_totals totals;

    pthread_mutex_lock(&s->pledges.lock);
    totals = s->pledges.totals;
    pthread_mutex_unlock(&s->pledges.lock);
    return totals;
}

static struct pledge_counts get_counts(struct store *base)
{
    struct disk *s = disk_of(base);
    struct pledge_counts counts;

    pthread_mutex_lock(&s->pledges.lock);
    counts = s->pledges.counts;
    pthread_mutex_unlock(&s->pledges.lock);
    return counts;
}

static bool syncs_always(struct store *base)
{
    return disk_of(base)->mode == STORE_FSYNC_ALWAYS;
}

/* --- blocks ----------------------------------------------------------------------------------- */

static int find_states(struct store *base, const struct block_ref *refs, unsigned n, bool pledges,
                       uint8_t *out)
{
    struct disk *s = disk_of(base);
    struct change c;
    int err;

    if (atomic_load(&s->broken)) /* a write that has failed may show after a restart */
        return -EIO;
    err = change_begin(s, &c);
    if (err < 0)
        return err;
    for (unsigned i = 0; i < n && err == 0; i++) {
        struct location at = {.kind = LOCATION_ABSENT};

        err = location_get(s->rocks, refs[i], &at);
        out[i] = pledge_state_of(at.flags, at.len);
        if (pledges && out[i] == PLEDGE_NONE && refs[i].level == 0) {
            change_add_flags(&c, refs[i], at, IS_PLEDGED);
            out[i] = PLEDGE_IN_USE;
        }
        c.counts.n_revivals += pledges && flags_revive(at.flags);
    }
    if (c.totals.n_pledged > 0 && reserve_is_at_stake(s->reserve))
        err = -ENOSPC;
    err = change_end(&c, err);
    return err < 0 || syncs_always(base) ? err : rocks_sync(s->rocks);
}

static int list_retired(struct store *base, struct block_ref after, struct block_ref *out,
                        unsigned cap)
{
    struct row_key rows[BLOCK_REFS_MAX];
    int n = row_list(disk_of(base)->rocks, row_of_block(ROW_RETIRED, after), rows,
                     cap < BLOCK_REFS_MAX ? cap : BLOCK_REFS_MAX);

    for (int i = 0; i < n; i++)
        out[i] = row_ref(rows[i]);
    return n;
}

static int list_shards(struct store *base, struct block_ref after, struct block_ref *out,
                       unsigned cap)
{
    return location_list(disk_of(base)->rocks, after, IS_SHARD | IS_RETIRED, IS_SHARD, out, cap);
}

static int replace(struct store *base, const struct block *shards, unsigned n, uint64_t n_revivals)
{
    struct disk *s = disk_of(base);

    return reserve_has_room(s->reserve) ? disk_blocks_repack(s, shards, n, &n_revivals) : -ENOSPC;
}

static int release(struct store *base, const struct block_ref *refs, unsigned n,
                   uint64_t n_revivals)
{
    struct disk *s = disk_of(base);
    struct change c;
    int err;

    reserve_yield(s->reserve);
    err = change_begin(s, &c);
    if (err < 0)
        return err;
    err = s->pledges.counts.n_revivals == n_revivals ? 0 : -EAGAIN;
    for (unsigned i = 0; i < n && err == 0; i++) {
        struct location at = {.kind = LOCATION_ABSENT};

        err = location_get(s->rocks, refs[i], &at);
        if (at.flags & IS_RETIRED)
            change_discard(&c, refs[i], at);
    }
    return change_end(&c, err);
}

const struct pledge_ops disk_pledge_ops = {
    .states = find_states,
    .get = disk_blocks_get_with_retired,
    .list_retired = list_retired,
    .list_shards = list_shards,
    .replace = replace,
    .release = release,
    .queue_follow = whole_packs_follow,
    .queue_next = whole_packs_next,
    .queue_blocks = whole_packs_blocks,
    .queue_remove = whole_packs_remove,
    .syncs_always = syncs_always,
    .totals = get_totals,
    .counts = get_counts,
};
