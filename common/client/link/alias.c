/*
 * alias.c - replaces a dangling alias by a tombstone. A link id never returns to its home, so
 * anybody may do that at any time. A forward keeps the file within reach of those who opened it by
 * this name. If a reader was faster than the client that deleted the name, that client claims the
 * reader's removal, so that the trash names it.
 */
#include "common/client/link/link_impl.h"

#include "common/client/register/reservations.h"
#include "common/proto/rename_note.h"

static struct record tombstone_of(const struct dangling *d, const struct record *alias,
                                  struct buf *notes)
{
    struct record r = *alias;

    notes_add_forward(notes, d->alias.file, d->alias.home, alias->notes);
    r.notes = buf_span(notes);
    r.mtime_ns = d->deleted_ns;
    return record_tombstone(&r);
}

uint64_t dangling_stamp(const struct dangling *d)
{
    return stamp_make((uint64_t)d->deleted_ns / 1000, d->alias.id);
}

int dangling_hide(const struct dangling *d, struct record_copy *alias)
{
    struct buf notes = {0};
    struct record dead = tombstone_of(d, &alias->rec, &notes);
    int err = notes.err < 0 ? notes.err : record_replace(alias, &dead);

    buf_fini(&notes);
    return err;
}

static int remove_edit(void *ctx, const struct record *cur, struct value cur_value,
                       struct draft *next)
{
    const struct dangling *d = ctx;
    struct removal last = record_removal(cur);
    bool claims = !d->by.is_other && !record_is_live(cur) && last.kind == REMOVAL_DELETED &&
                  last.who.client == 0 && record_forward(cur, d->alias.file, &(struct span){0});

    (void)cur_value;
    if (!claims && !record_is_alias_of(cur, &d->alias))
        return LINKS_CHANGED;
    next->by = d->by;
    next->removes.stamp = claims ? last.stamp : dangling_stamp(d);
    next->rec = claims ? *cur : tombstone_of(d, cur, next->notes);
    return next->notes->err;
}

struct op *dangling_remove(struct client *c, struct span key, struct dangling *d,
                           uint32_t timeout_ms, write_done_fn *done, void *arg)
{
    struct write_args args = {
        .key = key, .edit = remove_edit, .ctx = d, .thrifty = true, .timeout_ms = timeout_ms};

    return write_begin(c, &args, done, arg);
}

/* --- in the background ------------------------------------------------------------------------ */

struct tidying {
    struct job job;
    struct dangling dangling; /* borrows from `home` */
    struct buf home;
    enum { TIDYING_RESERVED, TIDYING_OUTBID, TIDYING_DONE } phase;
};

static void on_removed(void *arg, struct write_result *res)
{
    struct tidying *r = arg;
    bool is_open = r->phase == TIDYING_RESERVED && res->err < 0 && res->err != LINKS_CHANGED;

    r->phase = is_open ? TIDYING_OUTBID : TIDYING_DONE;
    job_resume(r, 0, NULL);
}

static void tidying_step(struct job *job)
{
    struct tidying *r = (struct tidying *)job;
    struct span key = buf_span(&job->op.key);

    if (r->phase == TIDYING_OUTBID)
        job_await(job, dangling_remove(job->op.c, key, &r->dangling, 0, on_removed, r));
    else
        job_finish(job, 0);
}

static void tidying_finish(struct job *job, int err)
{
    struct tidying *r = (struct tidying *)job;

    (void)err;
    buf_fini(&r->home);
}

bool dangling_remove_soon(struct client *c, struct span key, const struct dangling *d)
{
    static const struct job_type type = {sizeof(struct tidying), OP_OF_KEY, tidying_step,
                                         tidying_finish};
    struct write_args args = {
        .key = key, .edit = remove_edit, .out_of_turn = true, .one_try = true};
    struct reservations *table = c->opts.reservations;
    struct tidying *r;

    if (c->stopped || table == NULL ||
        ballot_is_none(reservations_peek(table, key, transport_now_us(c->opts.transport))))
        return false;
    r = job_new(&type, c, key, 0);
    if (r == NULL)
        return false;
    job_in_background(&r->job);
    buf_add_span(&r->home, d->alias.home);
    if (r->home.err < 0) {
        job_finish(&r->job, -ENOMEM);
        return false;
    }
    r->dangling = *d;
    r->dangling.alias.home = buf_span(&r->home);
    args.ctx = &r->dangling;
    op_wake_at(&r->job.op, UINT64_MAX);
    job_await(&r->job, write_begin(c, &args, on_removed, r));
    return true;
}
