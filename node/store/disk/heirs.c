/*
 * heirs.c - the task that gives inherited values rows of their own (docs/internals/trash.md).
 *
 * An entry of the trash first takes over its file's row, so that a deletion waits for no copy. But
 * only a range of keys can be measured and compacted by itself, as df and eviction need.
 *
 * A *pass* walks the range of entries that have inherited since the last one, and after a start all
 * entries. It waits for a lull in the deletions, but not for ever.
 */
#include "node/store/disk/store_disk.h"

#include <errno.h>
#include <stdlib.h>

#include "common/base/bg_task.h"
#include "common/base/clock.h"
#include "common/base/limits.h"
#include "common/proto/trash/entry.h"
#include "node/store/disk/rows/key_range.h"
#include "node/store/feature.h"

#define MOVED_LEN_MIN 256U /* a shorter value takes less than its entry's record, and stays */
#define LULL_US 1000000U
#define LOOKS_MAX 30U /* for a lull */
#define BACKOFF_MAX_US 60000000U
#define STEP_ROWS 4096U
#define STEP_HEIRS 32U
#define STEP_REST 2U         /* a step is followed by a pause of so many times its length, or ... */
#define BUSY_REST 64U        /* ... this, if others have written since the last one */
#define FLUSH_LEN (4U << 20) /* a pass that has copied so much writes it out, for df to count */

struct heirs {
    struct disk *s;
    struct bg_task task;
    pthread_mutex_t changing; /* see heirs_lock() */

    pthread_mutex_t lock; /* innermost; for the next two */
    struct key_range noted;
    bool has_news; /* since the last look */

    /* The task's own: */
    unsigned n_looks;
    struct key_range rest; /* of the pass under way */
    uint64_t copied_len;
    uint64_t n_writes; /* the store's, after the last step */
};

void heirs_lock(struct heirs *h)
{
    pthread_mutex_lock(&h->changing);
}

void heirs_unlock(struct heirs *h)
{
    pthread_mutex_unlock(&h->changing);
}

static bool is_worth_moving(struct span key, struct span record)
{
    struct record rec;

    return record_decode(record, key, &rec) == 0 && rec.size >= MOVED_LEN_MIN;
}

void heirs_note(struct heirs *h, struct span key, struct span record)
{
    bool is_first;

    if (!is_worth_moving(key, record))
        return;
    pthread_mutex_lock(&h->lock);
    is_first = h->noted.len == 0;
    key_range_add(&h->noted, key, key, 1);
    h->has_news = true;
    pthread_mutex_unlock(&h->lock);
    if (is_first)
        bg_task_wake(&h->task);
}

/* --- a step of a pass --- */

struct copying {
    struct rocks_batch *batch;
    unsigned n_heirs;
    struct key_range old_rows;
    struct buf scratch;
};

/* A value that cannot be read stays as it is, until the scrub drops its entry. */
static int add_copy(struct disk *s, struct span key, struct span meta, struct copying *c)
{
    struct rocks_slice data = ROCKS_SLICE_NONE;
    struct where old, now = {.place = PLACE_INLINE};
    struct span record, row, value;
    int err;

    if (where_decode(meta, &old, &record) < 0 || old.place != PLACE_INHERITED ||
        !is_worth_moving(key, record))
        return 0;
    err = where_row(old, key, &c->scratch, &row);
    if (err == 0)
        err = rocks_get(s->rocks, ROCKS_DATA, row, &data);
    if (err == 0)
        err = where_take_value(old, data.bytes, &value);
    if (err == 0) {
        now.id = value_dir_next_id(s->values);
        err = disk_add_rows(c->batch, &(struct store_put){key, record, .value = value}, now);
    }
    if (err == 0) {
        rocks_batch_delete(c->batch, ROCKS_DATA, row);
        key_range_add(&c->old_rows, row, row, value.len);
        c->n_heirs++;
    }
    rocks_slice_fini(&data);
    return err == -EAGAIN || err == -EBADMSG ? 0 : err;
}

/* Sets *next to the key at which the pass goes on; it stays empty at the end. */
static int add_copies(struct heirs *h, struct copying *c, struct buf *next)
{
    struct rocks_iter *it = rocks_iter_below(h->s->rocks, ROCKS_META, TRASH_KEYS_END);
    int err = 0;

    if (it == NULL)
        return -ENOMEM;
    rocks_iter_seek(it, buf_span(&h->rest.first));
    for (unsigned n = 0; err == 0 && next->len == 0 && rocks_iter_valid(it) &&
                         span_cmp(rocks_iter_key(it), buf_span(&h->rest.last)) <= 0;
         n++, rocks_iter_next(it))
        err = n == STEP_ROWS || c->n_heirs == STEP_HEIRS
                  ? buf_set(next, rocks_iter_key(it))
                  : add_copy(h->s, rocks_iter_key(it), rocks_iter_value(it), c);
    if (err == 0)
        err = rocks_iter_err(it);
    rocks_iter_free(it);
    return err;
}

static int copy_some(struct heirs *h, struct bg_step *step)
{
    struct disk *s = h->s;
    struct copying c = {.batch = rocks_batch_new(s->rocks)};
    struct buf next = {0};
    int err;

    heirs_lock(h);
    err = c.batch != NULL ? add_copies(h, &c, &next) : -ENOMEM;
    if (err == 0 && c.n_heirs > 0)
        err = disk_write(s, c.batch);
    heirs_unlock(h);
    if (err == 0) {
        compactor_note_range(s->compactor, ROCKS_DATA, &c.old_rows);
        step->n_done += c.n_heirs;
        h->copied_len += c.old_rows.len;
        h->rest.len = next.len > 0;
        err = buf_set(&h->rest.first, buf_span(&next));
    }
    rocks_batch_free(c.batch);
    key_range_fini(&c.old_rows);
    buf_fini(&c.scratch);
    buf_fini(&next);
    return err;
}

/* --- the task --- */

/* Returns the task's state if no pass begins, or else BG_UNCHANGED. */
static enum bg_state begin_pass(struct heirs *h)
{
    enum bg_state state = BG_UNCHANGED;

    pthread_mutex_lock(&h->lock);
    if (h->noted.len == 0) {
        state = BG_IDLE;
    } else if (h->has_news && ++h->n_looks < LOOKS_MAX) {
        state = BG_WORKING;
    } else {
        key_range_fini(&h->rest);
        h->rest = h->noted;
        h->noted = (struct key_range){0};
        h->n_looks = 0;
    }
    h->has_news = false;
    pthread_mutex_unlock(&h->lock);
    return state;
}

/* Without room the pass waits. Eviction then erases the entries where they are. */
static int run(void *heirs, struct bg_step *step)
{
    struct heirs *h = heirs;
    uint64_t start_us = clock_now_us();
    enum bg_state state = h->rest.len == 0 ? begin_pass(h) : BG_UNCHANGED;
    unsigned rest = h->s->n_writes != h->n_writes ? BUSY_REST : STEP_REST;
    int err;

    step->pause_us = state == BG_IDLE ? BG_UNTIL_WOKEN : LULL_US;
    if (state != BG_UNCHANGED)
        return (int)state;
    if (!reserve_has_spare(h->s->reserve, 2 * (uint64_t)STEP_HEIRS * INLINE_VALUE_MAX))
        return BG_IDLE;
    err = copy_some(h, step);
    h->n_writes = h->s->n_writes;
    if (err == 0)
        step->pause_us = rest * (clock_now_us() - start_us);
    if (err == 0 && h->rest.len == 0 && h->copied_len >= FLUSH_LEN) {
        h->copied_len = 0;
        err = rocks_flush(h->s->rocks);
    }
    return err < 0 ? err : BG_WORKING;
}

static const struct bg_type copying = {"trash-copy", "values", run, .delay_us = LULL_US,
                                       .backoff_max_us = BACKOFF_MAX_US};

int heirs_start(struct disk *s, struct heirs **out)
{
    struct heirs *h = calloc(1, sizeof(*h));
    int err;

    if (h == NULL)
        return -ENOMEM;
    h->s = s;
    pthread_mutex_init(&h->changing, NULL);
    pthread_mutex_init(&h->lock, NULL);
    if (feature_is_used(&s->base, FEATURE_TRASH))
        key_range_add(&h->noted, key_rules(KEY_TRASH)->prefix, TRASH_KEYS_END, 1);
    err = bg_task_start(&h->task, &copying, h);
    if (err < 0)
        heirs_stop(h);
    else
        *out = h;
    return err;
}

void heirs_cancel(struct heirs *h)
{
    bg_task_cancel(&h->task);
}

void heirs_stop(struct heirs *h)
{
    if (h == NULL)
        return;
    bg_task_stop(&h->task);
    key_range_fini(&h->noted);
    key_range_fini(&h->rest);
    pthread_mutex_destroy(&h->changing);
    pthread_mutex_destroy(&h->lock);
    free(h);
}
