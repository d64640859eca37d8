/* snapshot_keys.c - erases the keys of dead snapshots, and measures what the others hold. */
#include "node/replica/snapshot/snapshot_keys.h"

#include <errno.h>
#include <string.h>

#include "node/replica/replica_impl.h"
#include "node/replica/scan.h"
#include "node/replica/stored_tree.h"
#include "node/replica/trash/ages.h"

#define SURVEY_STEP 512u /* records or index blocks */

static bool is_at_snapshot(struct store *s, struct store_iter *it)
{
    return s->ops->iter_valid(it) && key_class_of(s->ops->iter_key(it)) == KEY_SNAPSHOT;
}

int replica_has_snapshots(struct replica *r)
{
    struct store *s = r->opts.store;
    struct store_iter *it;
    int ret = s->ops->iter_new(s, &it);

    if (ret < 0)
        return ret;
    s->ops->iter_seek(it, key_rules(KEY_SNAPSHOT)->prefix);
    ret = is_at_snapshot(s, it) ? 1 : s->ops->iter_err(it);
    s->ops->iter_free(it);
    return ret;
}

/* --- erasing ---------------------------------------------------------------------------------- */

/* A snapshot that lives costs one seek. */
static enum erase_verdict judge(void *arg, struct span key, struct span record, struct buf *skip_to)
{
    const struct catalog *c = *(const struct catalog **)arg;
    uint64_t number = key_number(key);

    (void)record;
    if (catalog_is_dead(c, number))
        return ERASE_IT;
    if (number >= c->last_number)
        return ERASE_NO_MORE;
    key_derive(skip_to, KEY_SNAPSHOT, number + 1, (struct span){0});
    return ERASE_NOT;
}

int replica_erase_snapshots(struct replica *r, const struct catalog *c, struct buf *pos)
{
    return replica_erase_dead(r, KEY_SNAPSHOT, judge, &c, pos);
}

/* --- measuring -------------------------------------------------------------------------------- */

static int add_sole(struct space_survey *t, uint64_t number, int64_t len)
{
    int64_t sum = (int64_t)id_map_get(&t->sole, number) + len;

    return number != 0 ? id_map_set(&t->sole, number, sum > 0 ? (uint64_t)sum : 0) : 0;
}

/* The blocks of a slot were written together, so the same snapshot has them first. */
static int visit_block(struct space_survey *t, struct block_ref ref, uint64_t len)
{
    uint64_t id = block_id(ref), slot = id | 63, bit = UINT64_C(1) << id % 64;
    uint64_t first = id_map_get(&t->first, slot), data_len = ref.level == 0 ? len : 0;
    bool is_new = t->phase == SPACE_OF_SNAPSHOTS && !(id_map_get(&t->seen, slot) & bit);
    struct id_map *marks = is_new ? &t->seen : &t->shared;
    int err = 0;

    if (block_is_hole(ref) || (id_map_get(&t->shared, slot) & bit) ||
        (!is_new && first != 0 && first == t->number))
        return 0;
    if (is_new && first == 0)
        err = id_map_set(&t->first, slot, t->number);
    t->n_bytes += is_new ? data_len : 0;
    if (err == 0)
        err = is_new ? add_sole(t, t->number, (int64_t)data_len)
                     : add_sole(t, first, -(int64_t)data_len);
    if (ref.level > 0)
        buf_add(&t->unread, &ref, sizeof(ref));
    if (err == 0)
        err = t->unread.err;
    return err < 0 ? err : id_map_set(marks, slot, id_map_get(marks, slot) | bit);
}

/* A block that is gone or corrupt is left out. */
static int visit_children(struct replica *r, struct space_survey *t)
{
    struct index_block index;
    struct block_ref ref;
    int err;

    t->unread.len -= sizeof(ref);
    memcpy(&ref, t->unread.data + t->unread.len, sizeof(ref));
    err = index_block_load(r->opts.store, ref, &index);
    for (unsigned i = 0; err == 0 && i < index.n; i++)
        err = visit_block(t, index.children[i], BLOCK_LEN_MAX);
    return err == -EBADMSG ? 0 : err;
}

static int visit_record(struct space_survey *t, struct span key, struct span encoded)
{
    struct record rec;

    if (record_decode(encoded, key, &rec) < 0)
        return 0;
    if (t->phase == SPACE_OF_SNAPSHOTS) {
        uint64_t len = key.len + encoded.len + record_flat_size(&rec);

        t->n_bytes += len;
        t->number = key_number(key);
        if (add_sole(t, t->number, (int64_t)len) < 0)
            return -ENOMEM;
    }
    return record_is_tree(&rec) ? visit_block(t, rec.root, rec.size) : 0;
}

static bool is_in_phase(struct store *s, struct store_iter *it, const struct space_survey *t)
{
    if (t->phase == SPACE_OF_LIVE)
        return s->ops->iter_valid(it);
    return is_at_snapshot(s, it) && key_number(s->ops->iter_key(it)) <= t->last_number;
}

/* Returns 1 at the end of the phase's keys. */
static int visit_records(struct store *s, struct store_iter *it, struct space_survey *t)
{
    int err = 0;

    if (t->pos.len == 0 && t->phase == SPACE_OF_SNAPSHOTS)
        s->ops->iter_seek(it, key_rules(KEY_SNAPSHOT)->prefix);
    else
        err = scan_seek_above(s, it, buf_span(&t->pos));
    for (unsigned n = 0; err == 0 && n < SURVEY_STEP; n++) {
        if (s->ops->iter_valid(it) && key_class_of(s->ops->iter_key(it)) == KEY_TRASH)
            s->ops->iter_seek(it, TRASH_KEYS_END); /* it counts as free */
        if (t->phase == SPACE_OF_LIVE && is_at_snapshot(s, it))
            s->ops->iter_seek(it, span_str("\1")); /* no internal key behind them has a file */
        if (!is_in_phase(s, it, t))
            return s->ops->iter_err(it) < 0 ? s->ops->iter_err(it) : 1;
        if (t->phase == SPACE_OF_SNAPSHOTS && t->unread.len > 0 &&
            key_number(s->ops->iter_key(it)) != t->number)
            break; /* the blocks of one snapshot at a time */
        buf_set(&t->pos, s->ops->iter_key(it));
        err = t->pos.err < 0 ? t->pos.err
                             : visit_record(t, buf_span(&t->pos), s->ops->iter_record(it));
        s->ops->iter_next(it);
    }
    return err;
}

int replica_measure_snapshots(struct replica *r, struct space_survey *t)
{
    struct store *s = r->opts.store;
    struct store_iter *it;
    int ret = 0;

    if (t->unread.len > 0) {
        for (unsigned n = 0; ret == 0 && n < SURVEY_STEP && t->unread.len > 0; n++)
            ret = visit_children(r, t);
        return ret;
    }
    ret = s->ops->iter_new(s, &it);
    if (ret < 0)
        return ret;
    ret = visit_records(s, it, t);
    s->ops->iter_free(it);
    if (ret != 1 || t->unread.len > 0)
        return ret < 0 ? ret : 0;
    if (t->phase == SPACE_OF_SNAPSHOTS)
        return 1;
    t->phase = SPACE_OF_SNAPSHOTS;
    buf_clear(&t->pos);
    return 0;
}

void space_survey_fini(struct space_survey *t)
{
    buf_fini(&t->pos);
    buf_fini(&t->unread);
    id_map_fini(&t->seen);
    id_map_fini(&t->shared);
    id_map_fini(&t->first);
    id_map_fini(&t->sole);
    *t = (struct space_survey){0};
}
