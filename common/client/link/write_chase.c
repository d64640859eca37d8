/*
 * write_chase.c - a WRITE that goes to wherever its file is.
 *
 * An alias, or a forward for the file, is a failed condition, so the write is certain to have no
 * effect on that key. A READ then finds the record, and a new write begins there.
 *
 * A name of a linked file is deleted by one write of the home, which drops the name's link id. The
 * alias dangles from then on, and is removed. A name that holds the home first becomes an alias.
 */
#include <stdlib.h>
#include <string.h>

#include "common/base/transition.h"
#include "common/client/link/link_impl.h"
#include "common/client/register/write.h"
#include "common/client/rename/outcomes.h"
#include "common/proto/attrs/ctime.h"
#include "common/proto/scope.h"

#define MOVES_MAX 256U /* ends the chase if forwards form a cycle */

enum chase_phase {
    CHASE_WRITE,
    CHASE_READ,    /* follows a forward, without disturbing the keys on the way */
    CHASE_LOOK,    /* the same for an alias, with reservations */
    CHASE_GO_HOME, /* writes the key that the alias names, without looking */
    CHASE_EVICT,   /* the name that is to be deleted holds the home */
    CHASE_REMOVE,  /* it is deleted, and its alias dangles */
    CHASE_DONE,
};

static const unsigned transitions[] = {
    [CHASE_WRITE] = TO(CHASE_DONE) | TO(CHASE_READ) | TO(CHASE_LOOK) | TO(CHASE_GO_HOME) |
                    TO(CHASE_EVICT) | TO(CHASE_REMOVE),
    [CHASE_READ] = TO(CHASE_WRITE),
    [CHASE_LOOK] = TO(CHASE_WRITE),
    [CHASE_GO_HOME] =
        TO(CHASE_DONE) | TO(CHASE_READ) | TO(CHASE_LOOK) | TO(CHASE_EVICT) | TO(CHASE_REMOVE),
    [CHASE_EVICT] = TO(CHASE_LOOK),
    [CHASE_REMOVE] = TO(CHASE_DONE),
    [CHASE_DONE] = 0,
};

struct chase {
    struct job job; /* has no deadline: each write and read has one */
    struct write_args args;
    write_done_fn *done;
    void *arg;

    enum chase_phase phase;
    enum chase_phase detour; /* that the last edit calls for, or else CHASE_DONE or CHASE_REMOVE */
    unsigned n_moves;
    struct buf moved_to;  /* empty: the file is sought under the job's key */
    struct buf home;      /* empty: that is not known to be an alias */
    struct buf next_home; /* for CHASE_GO_HOME */
    struct dangling link; /* the name's alias, if it is one; otherwise only the group */
    struct buf ids;
    uint32_t n_links_left; /* by the latest draft of a deletion */
    struct home_move eviction;
    struct ballot evicted; /* the version that it gave the file */
    struct write_result res;
    struct report *reports;
};

static struct span name_of(const struct chase *ch)
{
    return buf_span(ch->moved_to.len > 0 ? &ch->moved_to : &ch->job.op.key);
}

/* --- the edit --------------------------------------------------------------------------------- */

/* The first detours may rest on a record that was never chosen: what follows checks it. */
static int make_detour(struct chase *ch, enum chase_phase phase)
{
    ch->detour = phase;
    return ch->n_moves == 0 && phase != CHASE_READ ? WRITE_WITHDRAWN : LINKS_CHANGED;
}

/*
 * The alias needs no READ, even if it was never chosen: the write of its home is conditional on the
 * link id, and a home has an id only while the name stands for it.
 */
static int go_home(struct chase *ch, const struct record *alias)
{
    if (ch->n_moves > 0 || (ch->args.scope != NULL && !scope_allows_record(ch->args.scope, alias)))
        return make_detour(ch, CHASE_LOOK);
    ch->link.alias = record_alias(alias);
    if (ch->args.file != 0 && ch->link.alias.file != ch->args.file)
        return make_detour(ch, CHASE_LOOK);
    buf_set(&ch->next_home, ch->link.alias.home);
    return ch->next_home.err < 0 ? ch->next_home.err : make_detour(ch, CHASE_GO_HOME);
}

static int draft_unlink(struct chase *ch, const struct record *cur, struct draft *next)
{
    ch->detour = CHASE_REMOVE;
    ch->n_links_left = record_n_links(cur) - 1;
    ch->link.deleted_ns = link_now_ns(ch->job.op.c);
    ch->link.by = next->by;
    value_fini(&next->value);
    buf_clear(next->notes);
    buf_clear(&ch->ids);
    *next = write_draft_of(next->key, cur, next->notes);
    next->by = ch->link.by;
    next->removes.stamp = dangling_stamp(&ch->link);
    next->same_value = true;
    next->rec.ctime_ns = ctime_next_in_cluster(cur->ctime_ns, ch->link.deleted_ns);
    return record_relink(&next->rec, (struct relink){.dropped = ch->link.alias.id}, &ch->ids);
}

static int edit_file(void *ctx, const struct record *cur, struct value cur_value,
                     struct draft *next)
{
    struct chase *ch = ctx;
    struct record shown = *cur;
    struct span to;
    int err;

    ch->detour = CHASE_DONE;
    if (ch->home.len == 0 && ch->args.file != 0 && record_forward(cur, ch->args.file, &to))
        return make_detour(ch, CHASE_READ);
    if (ch->home.len == 0 && record_is_alias(cur))
        return go_home(ch, cur);
    if (ch->home.len > 0 && !record_has_link(cur, ch->link.alias.group, ch->link.alias.id))
        return make_detour(ch, CHASE_LOOK);
    if (!ballot_is_none(ch->evicted) && ballot_cmp(cur->version, ch->evicted) == 0)
        shown.version = ch->eviction.version_before; /* our own step must not fail the condition */
    err = ch->args.edit(ch->args.ctx, &shown, cur_value, next);
    next->rec.links = cur->links;
    if (err < 0 || !record_is_home(cur))
        return err;
    if (!(next->rec.flags & RECORD_TOMBSTONE)) {
        next->rec.rdev = cur->rdev;
        return 0;
    }
    ch->job.op.reserve = RESERVE_FOR_ACCESS; /* this deletion rewrites the file's record */
    if (ch->home.len > 0)
        return draft_unlink(ch, cur, next);
    ch->link.alias.group = cur->links.group;
    return cur->links.role == LINK_HOME ? make_detour(ch, CHASE_EVICT) : -ENOENT;
}

/* --- the steps -------------------------------------------------------------------------------- */

/* Takes the result with its reports, or without them if there is no memory. */
static void keep_result(struct chase *ch, struct write_result *res)
{
    const struct report *reports = res->reports;
    unsigned n = res->n_reports;

    write_result_take(&ch->res, res);
    ch->reports = n > 0 ? calloc(n, sizeof(*reports)) : NULL;
    if (ch->reports != NULL) {
        ch->res.reports = memcpy(ch->reports, reports, n * sizeof(*reports));
        ch->res.n_reports = n;
    }
}

static void on_written(void *arg, struct write_result *res)
{
    struct chase *ch = arg;
    const struct record *rec = &res->rec.rec;

    if (res->err == WRITE_WITHDRAWN || res->err == LINKS_CHANGED) {
        TRANSITION(transitions, ch->phase, ch->detour);
    } else {
        /* An earlier edit than the last may have been stored. */
        bool unlinked = res->err == 0 && ch->detour == CHASE_REMOVE &&
                        !ballot_is_none(rec->version) &&
                        !record_has_link(rec, ch->link.alias.group, ch->link.alias.id);

        TRANSITION(transitions, ch->phase, unlinked ? CHASE_REMOVE : CHASE_DONE);
        if (res->err == 0 && ch->detour == CHASE_REMOVE)
            link_report_remaining(res, rec, ch->n_links_left);
        if (unlinked && res->rec_is == WRITE_AS_DRAFTED && record_is_home(rec))
            res->relinked = rec->version;
        keep_result(ch, res);
    }
    job_resume(ch, 0, NULL);
}

static struct op *start_write(struct chase *ch)
{
    struct write_args args = ch->args;

    args.key = ch->home.len > 0 ? buf_span(&ch->home) : name_of(ch);
    args.edit = edit_file;
    args.ctx = ch;
    return write_begin(ch->job.op.c, &args, on_written, ch);
}

static void take_buf(struct buf *to, struct buf *from)
{
    buf_fini(to);
    *to = *from;
    *from = (struct buf){0};
}

static void on_read(void *arg, struct read_result *res)
{
    struct chase *ch = arg;

    if (res->err == 0) {
        if (res->moved_to.len > 0) /* otherwise it was renamed back */
            take_buf(&ch->moved_to, &res->moved_to);
        take_buf(&ch->home, &res->home);
        ch->link.alias = read_result_alias(res);
        ch->link.alias.home = buf_span(&ch->home);
    }
    TRANSITION(transitions, ch->phase, CHASE_WRITE);
    job_resume(ch, res->err, &res->why);
}

static struct op *start_read(struct chase *ch)
{
    struct read_args args = {.key = name_of(ch),
                             .file = ch->args.file,
                             .prepare = ch->phase == CHASE_LOOK,
                             .scope = ch->args.scope,
                             .timeout_ms = ch->args.timeout_ms};

    return above(&ch->job.op)->client_read(ch->job.op.c, &args, on_read, ch);
}

static void on_evicted(void *arg, struct write_result *res, struct write_result *sources)
{
    struct chase *ch = arg;

    (void)sources;
    if (res->err == 0 && res->rec_is != WRITE_SUPERSEDED)
        ch->evicted = res->rec.rec.version;
    TRANSITION(transitions, ch->phase, CHASE_LOOK);
    job_resume(ch, res->err == LINKS_CHANGED ? 0 : res->err, &res->why);
}

static struct op *start_eviction(struct chase *ch)
{
    struct client *c = ch->job.op.c;

    if (home_plan_eviction(&ch->eviction, c, name_of(ch), ch->link.alias.group,
                           ch->args.timeout_ms) < 0)
        return NULL;
    return transaction_start(c, &ch->eviction.txn, on_evicted, ch);
}

/* The name is deleted even if this fails. The next READ of it then tries again. */
static void on_removed(void *arg, struct write_result *res)
{
    struct chase *ch = arg;

    if (res->err == 0) {
        ch->res.rec = res->rec;
        res->rec = (struct record_copy){0};
    }
    if (res->err < 0 || res->rec_is == WRITE_SUPERSEDED)
        ch->res.rec_is = WRITE_SUPERSEDED;
    TRANSITION(transitions, ch->phase, CHASE_DONE);
    job_resume(ch, 0, NULL);
}

/* A removal that needs a PREPARE is awaited, or it would compete with the next use of the name. */
static void remove_alias(struct chase *ch)
{
    struct client *c = ch->job.op.c;

    record_copy_fini(&ch->res.rec);
    pinned_unref(ch->res.pinned);
    ch->res.pinned = NULL;
    outcomes_add_author(c->opts.outcomes, ch->link.alias.id, &ch->link.by);
    if (dangling_remove_soon(c, name_of(ch), &ch->link)) {
        ch->res.rec_is = WRITE_SUPERSEDED;
        job_finish(&ch->job, 0);
    } else {
        job_await(&ch->job,
                  dangling_remove(c, name_of(ch), &ch->link, ch->args.timeout_ms, on_removed, ch));
    }
}

/* --- the job ---------------------------------------------------------------------------------- */

static void chase_step(struct job *job)
{
    struct chase *ch = (struct chase *)job;

    switch (ch->phase) {
    case CHASE_WRITE:
        job_await(job, start_write(ch));
        break;
    case CHASE_GO_HOME:
        take_buf(&ch->home, &ch->next_home);
        ch->link.alias.home = buf_span(&ch->home);
        job_await(job, start_write(ch));
        break;
    case CHASE_READ:
    case CHASE_LOOK:
        if (ch->n_moves++ < MOVES_MAX)
            job_await(job, start_read(ch));
        else
            job_finish(job, err_set(&job->why, -ESTALE, "the file was renamed too often"));
        break;
    case CHASE_EVICT:
        job_await(job, start_eviction(ch));
        break;
    case CHASE_REMOVE:
        remove_alias(ch);
        break;
    case CHASE_DONE:
        job_finish(job, 0);
        break;
    }
}

static void chase_finish(struct job *job, int err)
{
    struct chase *ch = (struct chase *)job;

    if (ch->phase != CHASE_DONE && ch->phase != CHASE_REMOVE)
        ch->res = (struct write_result){.err = err, .certain = true, .why = job->why};
    ch->res.moved_to = ch->moved_to;
    ch->res.home = ch->home;
    if (ch->done != NULL)
        ch->done(ch->arg, &ch->res);
    write_result_fini(&ch->res);
    home_move_fini(&ch->eviction);
    buf_fini(&ch->ids);
    buf_fini(&ch->next_home);
    free(ch->reports);
}

struct op *write_following(struct client *c, const struct write_args *args, write_done_fn *done,
                           void *arg)
{
    static const struct job_type type = {sizeof(struct chase), OP_OF_KEY, chase_step, chase_finish};
    struct chase *ch = job_new(&type, c, args->key, args->timeout_ms);
    struct op *first;

    if (ch == NULL)
        return NULL;
    ch->job.op.deadline_us = UINT64_MAX;
    ch->args = *args;
    op_wake_at(&ch->job.op, UINT64_MAX);
    first = start_write(ch); /* at once, so that writes of one key take their turns in order */
    job_await(&ch->job, first);
    if (first == NULL)
        return NULL;
    ch->done = done;
    ch->arg = arg;
    return &ch->job.op;
}
