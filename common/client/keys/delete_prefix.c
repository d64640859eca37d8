/*
 * delete_prefix.c - a listing, and a deletion for each entry. Markers go last, so that few of them
 * are only soft-deleted.
 */
#include "common/client/keys/delete_prefix.h"

#include <string.h>

#include "common/base/log.h"
#include "common/client/keys/each.h"
#include "common/client/move/check.h"
#include "common/client/round/job.h"
#include "common/proto/attrs/marker.h"

enum phase { PHASE_LIST, PHASE_FILES, PHASE_MARKERS, PHASE_DONE };

struct deleting {
    struct job job; /* has no deadline: the listing and each write have one */
    struct prefix_deletion *d;
    enum phase phase;
    uint64_t until_us;
    struct buf files, markers;
    struct span last_started; /* in one of them */
    int err;                  /* of the first write that failed ... */
    struct err why;           /* ... and its reason */
};

static int take_page(struct deleting *del, struct list_result *page)
{
    struct entry e = {0};

    for (struct cursor c = cursor_of(buf_span(&page->entries)); entry_next(&c, &e) == 1;)
        buf_bytes16(key_is_marker(e.key) ? &del->markers : &del->files, e.key);
    del->d->more = page->more;
    del->d->next = page->next;
    page->next = (struct buf){0};
    return del->files.err < 0 ? del->files.err : del->markers.err;
}

static void on_listed(void *arg, struct list_result *res)
{
    struct deleting *del = arg;

    del->phase = PHASE_FILES;
    job_resume(del, res->err < 0 ? res->err : take_page(del, res), &res->why);
}

static int edit(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    const struct deleting *del = ctx;

    (void)cur_value;
    next->by = del->d->by;
    next->rec = (struct record){.flags = RECORD_TOMBSTONE,
                                .mtime_ns = (int64_t)client_time(del->job.op.c).now_us * 1000};
    return record_is_live(cur) ? 0 : -ENOENT;
}

static struct op *start(struct client *c, void *ctx, struct span key, write_done_fn *done,
                        void *arg)
{
    struct deleting *del = ctx;
    struct write_args args = {.key = key,
                              .edit = edit,
                              .ctx = del,
                              .scope = del->d->list.scope,
                              .as_keys = true,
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

/* If not all of these keys were started, ends the page at the last that was. */
static int conclude(struct deleting *del, struct span keys)
{
    struct prefix_deletion *d = del->d;
    struct span last = del->last_started;

    del->job.why = del->why;
    if (del->err < 0 || keys.len == 0 || last.data + last.len == keys.data + keys.len)
        return del->err;
    d->more = true;
    return buf_set(&d->next, last);
}

static void drop_markers_beyond_page(struct deleting *del)
{
    struct cursor c = cursor_of(buf_span(&del->markers));
    size_t len = 0;

    while (cursor_left(&c) > 0 && span_cmp(cursor_bytes16(&c), buf_span(&del->d->next)) <= 0)
        len = del->markers.len - cursor_left(&c);
    del->markers.len = len;
}

static void delete_each(struct deleting *del, const struct buf *keys, enum phase then)
{
    struct each_args each = {buf_span(keys), start, ended, del};

    del->phase = then;
    job_await(&del->job, write_each(del->job.op.c, &each, job_resume, del));
}

static void deleting_step(struct job *job)
{
    struct deleting *del = (struct deleting *)job;
    struct client *c = job->op.c;
    int err;

    switch (del->phase) {
    case PHASE_LIST:
        del->d->list.as_keys = true;
        job_await(job, client_list_at_rest(c, &del->d->list, on_listed, del));
        break;
    case PHASE_FILES:
        del->d->listed = true;
        del->until_us = transport_now_us(c->opts.transport) + job->op.timeout_us / 2;
        delete_each(del, &del->files, PHASE_MARKERS);
        break;
    case PHASE_MARKERS:
        err = conclude(del, buf_span(&del->files));
        if (del->d->more)
            drop_markers_beyond_page(del);
        if (err < 0)
            job_finish(job, err);
        else
            delete_each(del, &del->markers, PHASE_DONE);
        break;
    case PHASE_DONE:
        job_finish(job, conclude(del, buf_span(&del->markers)));
        break;
    }
}

static void deleting_finish(struct job *job, int err)
{
    struct deleting *del = (struct deleting *)job;

    (void)err;
    buf_fini(&del->files);
    buf_fini(&del->markers);
}

struct op *client_delete_prefix(struct client *c, struct prefix_deletion *d, op_done_fn *done,
                                void *arg)
{
    static const struct job_type type = {sizeof(struct deleting), OP_OF_KEY, deleting_step,
                                         deleting_finish};
    struct deleting *del = job_new_untimed(&type, c, (struct span){0}, done, arg);

    if (del == NULL)
        return NULL;
    del->d = d;
    return &del->job.op;
}
