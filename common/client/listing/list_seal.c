/*
 * list_seal.c - a listing on an exclusive mount. It reads each listed key that is not sealed yet
 * (seals.h), and lists the page again if that has changed one.
 */
#include "common/client/listing/listing.h"
#include "common/client/register/seals.h"
#include "common/client/round/job.h"

#define READS_MAX 32U

struct sealed_listing {
    struct job job; /* its key is the prefix */
    struct list_args args;
    struct buf start_after;
    list_done_fn *done;
    void *arg;

    uint64_t listed_us; /* when the page was asked for; 0: not yet */
    struct list_result page;
    struct cursor unread;
    struct window reads;
    int err; /* of a read */
};

static void on_listed(void *arg, struct list_result *res)
{
    struct sealed_listing *l = arg;

    list_result_fini(&l->page);
    l->page = *res;
    *res = (struct list_result){0};
    l->unread = cursor_of(buf_span(&l->page.entries));
    job_resume(l, l->page.err, &l->page.why);
}

static void on_read(void *arg, struct read_result *res)
{
    struct window_slot *slot = arg;
    struct sealed_listing *l = slot->window->owner;

    /* A key that is damaged, or linked beyond our token, is listed although nobody can use it. */
    if (res->err < 0 && res->err != -EBADMSG && res->err != -EACCES && l->err == 0) {
        l->err = res->err;
        l->job.why = res->why;
    }
    job_slot_ended(slot);
}

static void read_unsealed_keys(struct sealed_listing *l)
{
    struct client *c = l->job.op.c;
    struct entry e;

    while (l->err == 0 && window_has_room(&l->reads, 0) && entry_next(&l->unread, &e) > 0) {
        struct read_args args = {.key = e.key, .timeout_ms = l->args.timeout_ms};
        struct window_slot *slot;

        if ((e.flags & ENTRY_DAMAGED) || seals_cover_entry(c->opts.seals, &e, UINT64_MAX))
            continue;
        slot = window_enter(&l->reads, NULL, 0);
        l->err = window_begun(slot, read_begin(c, &args, on_read, slot));
    }
}

/* An entry that could not be sealed would be no better in another listing. */
static bool predates_seal(const struct sealed_listing *l, const struct entry *e)
{
    struct seals *s = l->job.op.c->opts.seals;

    if (seals_cover_entry(s, e, l->listed_us))
        return false;
    if (!seals_cover(s, e->key, l->listed_us))
        return seals_cover(s, e->key, UINT64_MAX);
    return seals_cover_entry(s, e, UINT64_MAX);
}

static bool is_outdated(const struct sealed_listing *l)
{
    struct cursor entries = cursor_of(buf_span(&l->page.entries));
    struct entry e;

    while (entry_next(&entries, &e) > 0)
        if (predates_seal(l, &e))
            return true;
    return false;
}

static void step(struct job *job)
{
    struct sealed_listing *l = (struct sealed_listing *)job;

    if (l->listed_us != 0)
        read_unsealed_keys(l);
    if (l->err == 0 && l->reads.n > 0)
        return;
    if (l->err < 0 || (l->listed_us != 0 && !is_outdated(l))) {
        job_finish(job, l->err);
        return;
    }
    l->listed_us = transport_now_us(job->op.c->opts.transport);
    job_await(job, listing_begin(job->op.c, &l->args, on_listed, l));
}

static void finish(struct job *job, int err)
{
    struct sealed_listing *l = (struct sealed_listing *)job;

    if (err < 0) {
        list_result_fini(&l->page);
        l->page = (struct list_result){.err = err, .why = job->why};
    }
    l->done(l->arg, &l->page);
    list_result_fini(&l->page);
    buf_fini(&l->start_after);
}

struct op *client_list(struct client *c, const struct list_args *args, list_done_fn *done,
                       void *arg)
{
    static const struct job_type type = {sizeof(struct sealed_listing), OP_OF_NODE, step, finish};
    struct sealed_listing *l;

    if (!seals_apply_to(c->opts.seals, args->prefix))
        return listing_begin(c, args, done, arg);
    l = job_new_untimed(&type, c, args->prefix, NULL, NULL);
    if (l == NULL)
        return NULL;
    l->job.op.on_restart = NULL;
    l->job.window = &l->reads;
    window_init(&l->reads, l, READS_MAX, UINT64_MAX);
    l->err = buf_set(&l->start_after, args->start_after);
    l->args = *args;
    l->args.prefix = buf_span(&l->job.op.key);
    l->args.start_after = buf_span(&l->start_after);
    l->done = done;
    l->arg = arg;
    return &l->job.op;
}
