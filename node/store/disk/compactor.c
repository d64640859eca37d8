/*
 * compactor.c - compacts the range of keys that has garbage, once the garbage has nearly stopped
 * growing and is a fair part of that range. So a busy store is seldom rewritten, and never for
 * little gain.
 */
#include "node/store/disk/compactor.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>

#include "common/base/bg_task.h"

#define PERIOD_US 10000000U
#define BACKOFF_MAX_US 60000000U
#define GARBAGE_LEN_MIN (1U << 20)
#define GARBAGE_PART 8U        /* of the range's bytes, at least */
#define GROWTH_PART 32U        /* of the garbage, at most, in the last period */
#define SLICE_LEN (128U << 20) /* of live values; a stop waits for one slice */

struct family {
    enum rocks_family id;
    struct key_range fresh; /* guarded by the lock */
    struct key_range known; /* the task's own */
};

struct compactor {
    struct rocks *rocks;
    struct reserve *reserve;
    struct bg_task task;
    pthread_mutex_t lock;
    struct family values, records;
};

static void note(struct compactor *c, enum rocks_family family, struct span first, struct span last,
                 uint64_t len)
{
    pthread_mutex_lock(&c->lock);
    key_range_add(family == ROCKS_DATA ? &c->values.fresh : &c->records.fresh, first, last, len);
    pthread_mutex_unlock(&c->lock);
}

void compactor_note(struct compactor *c, enum rocks_family family, struct span key, uint64_t len)
{
    note(c, family, key, key, len);
}

void compactor_note_range(struct compactor *c, enum rocks_family family, const struct key_range *r)
{
    note(c, family, buf_span(&r->first), buf_span(&r->last), r->len);
}

/* Adds the garbage of the last period to what is known, and returns its bytes. */
static uint64_t take_fresh(struct compactor *c, struct family *f)
{
    uint64_t len;

    pthread_mutex_lock(&c->lock);
    len = f->fresh.len;
    key_range_add(&f->known, buf_span(&f->fresh.first), buf_span(&f->fresh.last), len);
    f->fresh.len = 0;
    pthread_mutex_unlock(&c->lock);
    return len;
}

static bool is_worthwhile(struct compactor *c, struct family *f)
{
    const struct key_range *g = &f->known;
    uint64_t growth = take_fresh(c, f);

    return g->len >= GARBAGE_LEN_MIN && growth <= g->len / GROWTH_PART &&
           g->len >= rocks_range_size(c->rocks, f->id, buf_span(&g->first), buf_span(&g->last)) /
                         GARBAGE_PART;
}

/* Sets *out to the last key of the range's first slice. */
static int find_slice_end(struct compactor *c, const struct family *f, struct buf *out)
{
    struct rocks_iter *it = rocks_iter_new(c->rocks, f->id);
    struct span last = buf_span(&f->known.last);
    uint64_t len = 0;
    int err;

    if (it == NULL)
        return -ENOMEM;
    buf_set(out, last);
    rocks_iter_seek(it, buf_span(&f->known.first));
    for (; rocks_iter_valid(it) && span_cmp(rocks_iter_key(it), last) < 0; rocks_iter_next(it)) {
        len += rocks_iter_key(it).len + rocks_iter_value(it).len;
        if (len >= SLICE_LEN) {
            buf_set(out, rocks_iter_key(it));
            break;
        }
    }
    err = rocks_iter_err(it);
    rocks_iter_free(it);
    return err < 0 ? err : out->err;
}

/* After an error or without room, the rest of the range stays for the next period. */
static int tend(struct compactor *c, struct family *f, struct bg_step *step)
{
    struct key_range *g = &f->known;
    struct buf end = {0};
    int err;

    if (!is_worthwhile(c, f) || !reserve_has_room(c->reserve))
        return 0;
    err = rocks_flush(c->rocks);
    while (err == 0 && g->len > 0 && !*step->stop && reserve_lets_rewrite(c->reserve, false)) {
        err = find_slice_end(c, f, &end);
        if (err == 0)
            err = rocks_compact(c->rocks, f->id, buf_span(&g->first), buf_span(&end));
        if (err < 0)
            break;
        step->n_done++;
        if (span_eq(buf_span(&end), buf_span(&g->last)))
            g->len = 0;
        buf_set(&g->first, buf_span(&end));
    }
    buf_fini(&end);
    return err;
}

static int compact(void *arg, struct bg_step *step)
{
    struct compactor *c = arg;
    int values_err = tend(c, &c->values, step);
    int records_err = *step->stop ? 0 : tend(c, &c->records, step);

    step->pause_us = PERIOD_US;
    return values_err < 0 ? values_err : records_err;
}

static const struct bg_type compaction = {"compact", "slices", compact, .delay_us = PERIOD_US,
                                          .backoff_max_us = BACKOFF_MAX_US};

int compactor_start(struct rocks *rocks, struct reserve *reserve, struct compactor **out)
{
    struct compactor *c = calloc(1, sizeof(*c));
    int err;

    if (c == NULL)
        return -ENOMEM;
    c->rocks = rocks;
    c->reserve = reserve;
    c->values.id = ROCKS_DATA;
    c->records.id = ROCKS_META;
    pthread_mutex_init(&c->lock, NULL);
    err = bg_task_start(&c->task, &compaction, c);
    if (err < 0)
        compactor_stop(c);
    else
        *out = c;
    return err;
}

void compactor_stop(struct compactor *c)
{
    if (c == NULL)
        return;
    bg_task_stop(&c->task);
    key_range_fini(&c->values.fresh);
    key_range_fini(&c->values.known);
    key_range_fini(&c->records.fresh);
    key_range_fini(&c->records.known);
    pthread_mutex_destroy(&c->lock);
    free(c);
}
