/* delete_prefix.c - a listing, and a deletion for each entry. */
#include "common/client/keys/delete_prefix.h"

#include <string.h>

#include "common/base/log.h"
#include "common/client/keys/each.h"
#include "common/client/round/job.h"

enum phase { PHASE_LIST, PHASE_DELETE, PHASE_DONE };

struct deleting {
    struct job job; /* has no deadline: the listing and each write have one */
    struct prefix_deletion *d;
    enum phase phase;
    uint64_t until_us;
    struct buf keys;
    struct span last_listed, last_started; /* in keys */
    int err;                               /* of the first write that failed ... */
    struct err why;                        /* ... and its reason */
};

static int take_page(struct deleting *del, struct list_result *page)
{
    struct entry e = {0};

    for (struct cursor c = cursor_of(buf_span(&page->entries)); entry_next(&c, &e) == 1;)
        buf_bytes16(&del->keys, e.key);
    if (del->keys.err == 0 && page->n > 0)
        del->last_listed = span_of(del->keys.data + del->keys.len - e.key.len, e.key.len);
    del->d->more = page->more;
    del->d->next = page->next;
    page->next = (struct buf){0};
    return del->keys.err;
}

static void on_listed(void *arg, struct list_result *res)
{
    struct deleting *del = arg;

    del->phase = PHASE_DELETE;
    job_resume(del, res->err < 0 ? res->err : take_page(del, res), &res->why);
}

static int edit(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    (void)cur_value;
    next->rec = (struct record){.flags = RECORD_TOMBSTONE,
                                .mtime_ns = (int64_t)client_time(ctx).now_us * 1000};
    return record_is_live(cur) ? 0 : -ENOENT;
}

static struct op *start(struct client *c, void *ctx, struct span key, write_done_fn *done,
                        void *arg)
{
    struct deleting *del = ctx;
    struct write_args args = {.key = key,
                              .edit = edit,
                              .ctx = c,
                              .scope = del->d->list.scope,
                              .timeout_ms = del->d->list.timeout_ms};

    del->last_started = key;
    return client_write(c, &args, done, arg);
}

static bool ended(struct client *c, void *ctx, struct span key, const struct write_result *res)
{
    struct deleting *del = ctx;

    del->d->n_deleted += res->err == 0;
    if (res->err < 0 && res->err != -ENOENT && del->err == 0)
        del->err = err_set(&del->why, res->err, "%.100s: %s", log_quote(key.data, key.len),
                           res->why.msg[0] != '\0' ? res->why.msg : strerror(-res->err));
    return del->err == 0 && transport_now_us(c->opts.transport) < del->until_us;
}

static int conclude(struct deleting *del)
{
    struct prefix_deletion *d = del->d;

    del->job.why = del->why;
    if (del->err < 0 || span_eq(del->last_started, del->last_listed))
        return del->err;
    d->more = true;
    buf_clear(&d->next);
    buf_add_span(&d->next, del->last_started);
    return d->next.err;
}

static void deleting_step(struct job *job)
{
    struct deleting *del = (struct deleting *)job;
    struct client *c = job->op.c;
    struct each_args each = {buf_span(&del->keys), start, ended, del};

    switch (del->phase) {
    case PHASE_LIST:
        job_await(job, client_list(c, &del->d->list, on_listed, del));
        break;
    case PHASE_DELETE:
        del->phase = PHASE_DONE;
        del->d->listed = true;
        del->until_us = transport_now_us(c->opts.transport) + job->op.timeout_us / 2;
        job_await(job, write_each(c, &each, job_resume, job));
        break;
    case PHASE_DONE:
        job_finish(job, conclude(del));
        break;
    }
}

static void deleting_finish(struct job *job, int err)
{
    (void)err;
    buf_fini(&((struct deleting *)job)->keys);
}

struct op *client_delete_prefix(struct client *c, struct prefix_deletion *d, op_done_fn *done,
                                void *arg)
{
    static const struct job_type type = {sizeof(struct deleting), OP_OF_KEY, deleting_step,
                                         deleting_finish};
    struct deleting *del = job_new_untimed(&type, c, done, arg);

    if (del == NULL)
        return NULL;
    del->d = d;
    return &del->job.op;
}
