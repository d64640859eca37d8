/* each.c - a window of calls, each of which starts the next when it has ended. */
#include "node/s3/core/each.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>

#include "common/base/minmax.h"
#include "common/base/window.h"

#define N_CALLS 48u

struct call_of_item {
    size_t item;
    struct buf key;
    struct s3_call call;
};

struct each {
    struct s3_request *rq;
    const struct each_ops *ops;
    size_t n;
    s3_step *then;
    pthread_mutex_t lock; /* guards the next four */
    size_t next;
    int err;
    struct err why;
    struct window window;
    struct call_of_item calls[]; /* by slot */
};

static void end_call(struct window_slot *slot, int err, const struct err *why);

static void on_read(void *arg, struct read_result *res)
{
    struct window_slot *slot = arg;
    struct each *e = slot->window->owner;

    end_call(slot, e->ops->on_read(e->rq, e->calls[slot->index].item, res), &res->why);
}

static int edit(void *ctx, const struct record *cur, struct value value, struct draft *next)
{
    const struct window_slot *slot = ctx;
    const struct each *e = slot->window->owner;
    int err = s3_draft_deletion(e->rq, cur, next);

    (void)value;
    if (err < 0 || e->ops->may_delete == NULL)
        return err;
    return e->ops->may_delete(e->rq, e->calls[slot->index].item, cur);
}

static void on_deleted(void *arg, struct write_result *res)
{
    struct window_slot *slot = arg;
    struct each *e = slot->window->owner;
    int err = res->err == -EALREADY ? 0 : res->err;

    dir_stamps_note_write(e->rq->service->dir_stamps, buf_span(&e->calls[slot->index].key), res);
    if (e->ops->on_deleted != NULL)
        err = e->ops->on_deleted(e->rq, e->calls[slot->index].item, err);
    end_call(slot, err, &res->why);
}

static int start(struct each *e, struct window_slot *slot)
{
    struct s3_request *rq = e->rq;
    struct s3_call *call = &e->calls[slot->index].call;
    struct span key = buf_span(&e->calls[slot->index].key);

    if (e->ops->on_read != NULL) {
        call->read = s3_read_args(rq, key, e->ops->wants);
        return cluster_read_async(rq->service->cluster, &call->read, on_read, slot);
    }
    call->write = (struct write_args){
        .key = key, .edit = edit, .ctx = slot, .scope = &rq->scope, .as_keys = true};
    return cluster_write_async(rq->service->cluster, &call->write, on_deleted, slot);
}

/* Starts what the window has room for. If it stays empty, takes the next step and frees e. */
static void fill_and_unlock(struct each *e)
{
    bool is_over;

    while (e->err == 0 && e->next < e->n && window_has_room(&e->window, 0)) {
        struct window_slot *slot = window_enter(&e->window, NULL, 0);
        struct call_of_item *c = &e->calls[slot->index];

        c->item = e->next++;
        e->ops->key(e->rq, c->item, &c->key);
        e->err = c->key.err < 0 || c->key.len == 0 ? c->key.err : start(e, slot);
        if (e->err < 0 || c->key.len == 0) {
            buf_fini(&c->key);
            window_leave(slot);
        }
    }
    is_over = e->window.n == 0;
    pthread_mutex_unlock(&e->lock);
    if (!is_over)
        return;
    if (e->err < 0)
        s3_fail_errno(e->rq, e->err, &e->why);
    else
        e->then(e->rq);
    pthread_mutex_destroy(&e->lock);
    free(e);
}

static void end_call(struct window_slot *slot, int err, const struct err *why)
{
    struct each *e = slot->window->owner;

    pthread_mutex_lock(&e->lock);
    if (err < 0 && e->err == 0)
        e->err = err_set(&e->why, err, "%s", why->msg);
    buf_fini(&e->calls[slot->index].key);
    window_leave(slot);
    fill_and_unlock(e);
}

void s3_each(struct s3_request *rq, const struct each_ops *ops, size_t n, s3_step *then)
{
    unsigned size = (unsigned)min_u64(n, N_CALLS);
    struct each *e = calloc(1, sizeof(*e) + size * sizeof(e->calls[0]));

    if (e == NULL) {
        s3_fail_errno(rq, -ENOMEM, NULL);
        return;
    }
    *e = (struct each){.rq = rq, .ops = ops, .n = n, .then = then};
    window_init(&e->window, e, size, 0);
    pthread_mutex_init(&e->lock, NULL);
    pthread_mutex_lock(&e->lock);
    fill_and_unlock(e);
}
