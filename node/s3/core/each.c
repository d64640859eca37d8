/* each.c - a window of slots, each of which takes the next item when its call has ended. */
#include "node/s3/core/each.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "common/base/minmax.h"

#define N_SLOTS 48u

struct slot {
    struct each *each;
    size_t item;
    struct buf key;
    struct s3_call call;
};

struct each {
    struct s3_request *rq;
    const struct each_ops *ops;
    size_t n;
    s3_step *then;
    _Atomic size_t next, n_busy;
    _Atomic int err;
    struct err why; /* set by the slot that set err */
    struct slot slots[];
};

static void note(struct each *e, int err, const struct err *why)
{
    int none = 0;

    if (err < 0 && atomic_compare_exchange_strong(&e->err, &none, err) && why != NULL)
        e->why = *why;
}

/* Counts n slots as idle. After the last one, takes the next step. */
static void retire(struct each *e, size_t n)
{
    if (atomic_fetch_sub(&e->n_busy, n) > n)
        return;
    if (e->err < 0)
        s3_fail_errno(e->rq, e->err, &e->why);
    else
        e->then(e->rq);
    free(e);
}

static void go_on(struct slot *s);

static void on_read(void *arg, struct read_result *res)
{
    struct slot *s = arg;

    note(s->each, s->each->ops->on_read(s->each->rq, s->item, res), &res->why);
    go_on(s);
}

static int edit(void *ctx, const struct record *cur, struct value value, struct draft *next)
{
    const struct slot *s = ctx;
    const struct each *e = s->each;
    int err = s3_draft_deletion(e->rq, cur, next);

    (void)value;
    return err < 0 || e->ops->may_delete == NULL ? err : e->ops->may_delete(e->rq, s->item, cur);
}

static void on_deleted(void *arg, struct write_result *res)
{
    struct slot *s = arg;
    struct each *e = s->each;
    int err = res->err == -EALREADY ? 0 : res->err;

    note(e, e->ops->on_deleted != NULL ? e->ops->on_deleted(e->rq, s->item, err) : err, &res->why);
    go_on(s);
}

static int start(struct slot *s)
{
    struct s3_request *rq = s->each->rq;
    struct span key = buf_span(&s->key);

    if (s->each->ops->on_read != NULL) {
        s->call.read = s3_read_args(rq, key, s->each->ops->wants);
        return cluster_read_async(rq->service->cluster, &s->call.read, on_read, s);
    }
    s->call.write = (struct write_args){
        .key = key, .edit = edit, .ctx = s, .scope = &rq->scope, .as_keys = true};
    return cluster_write_async(rq->service->cluster, &s->call.write, on_deleted, s);
}

/* Returns false if there is nothing left to start. */
static bool start_next(struct slot *s)
{
    struct each *e = s->each;

    while (e->err == 0 && (s->item = e->next++) < e->n) {
        int err;

        buf_clear(&s->key);
        e->ops->key(e->rq, s->item, &s->key);
        err = s->key.err;
        if (err == 0 && s->key.len > 0 && (err = start(s)) == 0)
            return true;
        note(e, err, NULL);
    }
    buf_fini(&s->key);
    return false;
}

static void go_on(struct slot *s)
{
    if (!start_next(s))
        retire(s->each, 1);
}

void s3_each(struct s3_request *rq, const struct each_ops *ops, size_t n, s3_step *then)
{
    size_t n_slots = min_u64(n, N_SLOTS), n_idle = 1; /* this call counts as a slot */
    struct each *e = calloc(1, sizeof(*e) + n_slots * sizeof(e->slots[0]));

    if (e == NULL) {
        s3_fail_errno(rq, -ENOMEM, NULL);
        return;
    }
    *e = (struct each){.rq = rq, .ops = ops, .n = n, .then = then, .n_busy = n_slots + 1};
    for (size_t i = 0; i < n_slots; i++) {
        e->slots[i].each = e;
        n_idle += !start_next(&e->slots[i]);
    }
    retire(e, n_idle);
}
