/*
 * vacate.c - makes sure that the names which an exclusive mount's batch creates are free.
 *
 * The mount takes a name to be free if a cached listing lacks it. But the previous holder of the
 * tree may have sent a creation that is still on its way, or on one replica only. So each new key
 * is sealed (seals.h) before the commit. So is the marker of each new file's name, because a
 * directory would hide the file.
 *
 * What this uncovers may also be an ordinary client's acknowledged write. It is therefore not
 * overwritten, but renamed to a conflict copy. Two directories of one name become one.
 *
 * Names in a *new directory* need no seals: one at and below which nothing was ever written. A
 * mount creates keys only in a directory that exists, which leaves at least a tombstone.
 */
#include <assert.h>

#include "common/base/hash.h"
#include "common/client/journal/steps.h"
#include "common/client/listing/list.h"
#include "common/client/move/move.h"
#include "common/client/register/seals.h"
#include "common/proto/attrs/marker.h"

#define SEARCH_TIMEOUT_MS 1000U

/* Directories come first, because a new one saves the checks below it. */
enum pass { PASS_DIRECTORIES, PASS_FILES, PASS_MARKERS_OF_FILES, PASS_DONE };

/* One key that must be free: the mutation's own, or the marker of its name. */
struct check {
    struct mutation *mutation;
    struct buf key, copy_key;
    union {
        struct rename_args rename;
        struct move_args move;
    };
};

struct vacating {
    struct job job;
    struct journal_batch *batch;
    enum pass pass;
    size_t next; /* mutation */
    int err;     /* the first failure */
    struct window window;
    struct check checks[WINDOW_SIZE_MAX]; /* by slot */
};

static void end_check(struct window_slot *slot, int err, const struct err *why)
{
    struct vacating *v = slot->window->owner;

    if (v->err == 0 && err < 0)
        v->err = err_set(&v->job.why, err, "%s", why->msg);
    job_slot_ended(slot);
}

/* --- an occupant --- */

/* A client that changes the name meanwhile is no previous holder. That is an ordinary conflict. */
static void on_displaced(void *arg, int err, const struct err *why)
{
    struct window_slot *slot = arg;
    const struct journal_batch *b = ((struct vacating *)slot->window->owner)->batch;
    const struct check *c = slot->item;
    bool is_refused = err == -ENOENT || err == -EEXIST || err == -ENAMETOOLONG;

    if (!is_refused) /* after any other error the rename may still take effect */
        b->displaced(b->ctx, buf_span(&c->key), buf_span(&c->copy_key));
    end_check(slot, is_refused ? 0 : err, why);
}

static void on_renamed(void *slot, struct write_result *res)
{
    on_displaced(slot, res->err, &res->why);
}

static int keep_target(void *ctx, const struct record *source, const struct record *target,
                       struct record *next)
{
    (void)ctx, (void)source, (void)next;
    return record_is_live(target) ? -EEXIST : 0;
}

static struct op *displace(struct vacating *v, struct check *c, struct window_slot *slot)
{
    struct span key = buf_span(&c->key);

    buf_clear(&c->copy_key);
    conflict_copy_key(c->mutation->key, v->batch->id ^ hash_xxh3(key), COPY_WHOLE, &c->copy_key);
    if (key_is_marker(key))
        buf_u8(&c->copy_key, '/');
    if (c->copy_key.err < 0)
        return NULL;
    if (key_is_marker(key)) {
        c->move = (struct move_args){
            .from = key, .to = buf_span(&c->copy_key), .noreplace = true, .exempt = true};
        return client_move(v->job.op.c, &c->move, on_displaced, slot);
    }
    c->rename = (struct rename_args){.from = key,
                                     .to = buf_span(&c->copy_key),
                                     .edit = keep_target,
                                     .in_bulk = true,
                                     .exempt = true};
    return client_rename(v->job.op.c, &c->rename, on_renamed, slot);
}

/* --- a new directory --- */

/* After a failure the names in the directory are sealed one by one. */
static void on_searched(void *arg, struct list_result *res)
{
    struct window_slot *slot = arg;
    const struct vacating *v = slot->window->owner;
    const struct check *c = slot->item;

    if (res->err == 0 && !res->more)
        seals_add_new_directory(v->job.op.c->opts.seals, buf_span(&c->key));
    job_slot_ended(slot);
}

static struct op *search_below(struct vacating *v, struct span marker, struct window_slot *slot)
{
    struct list_args args = {.prefix = marker,
                             .start_after = marker,
                             .limit = 1,
                             .timeout_ms = SEARCH_TIMEOUT_MS,
                             .seeks_any_record = true};

    return client_list(v->job.op.c, &args, on_searched, slot);
}

/* --- sealing --- */

static void await_in_slot(struct window_slot *slot, struct op *op)
{
    slot->op = op;
    if (op == NULL)
        end_check(slot, -ENOMEM, &(struct err){"no memory"});
}

/* True if the batch deals with the record itself, as when a file replaces a directory. */
static bool is_expected(const struct journal_batch *b, struct span key)
{
    for (const struct mutation *m = b->mutations; m < b->mutations + b->n; m++)
        if (span_eq(m->key, key))
            return record_is_live(m->before);
    return false;
}

static int set_base(struct mutation *m, const struct record *base)
{
    int err = record_replace(&m->base, base);

    if (err == 0)
        m->before = &m->base.rec;
    return err;
}

static void on_sealed(void *arg, struct read_result *res)
{
    struct window_slot *slot = arg;
    struct vacating *v = slot->window->owner;
    struct check *c = slot->item;
    const struct record *found = &res->rec.rec;
    struct span key = buf_span(&c->key);
    bool may_go_on = res->err == 0 && !v->job.ending;
    bool is_occupied =
        record_is_live(found) && !marker_is_moving(key, found) && !is_expected(v->batch, key);
    bool is_unwritten = !record_is_live(found) && found->n_recent == 0;
    bool is_directory = key_is_marker(c->mutation->key);

    if (may_go_on && is_directory && is_unwritten)
        await_in_slot(slot, search_below(v, key, slot));
    else if (may_go_on && is_directory && is_occupied)
        end_check(slot, set_base(c->mutation, found), &res->why);
    else if (may_go_on && is_occupied)
        await_in_slot(slot, displace(v, c, slot));
    else
        end_check(slot, res->err, &res->why);
}

/* A lookup may have sealed a marker, but has not found out whether its directory is new. */
static bool is_checked(const struct vacating *v, struct span key)
{
    struct seals *seals = v->job.op.c->opts.seals;

    return v->pass == PASS_DIRECTORIES ? seals_is_in_new_directory(seals, key)
                                       : seals_found_absent(seals, key);
}

static int start_check(struct vacating *v, struct mutation *m)
{
    struct window_slot *slot = window_enter(&v->window, NULL, 0);
    struct check *c = &v->checks[slot->index];
    struct read_args args = {.seals_absent_marker = true};

    slot->item = c;
    c->mutation = m;
    buf_set(&c->key, m->key);
    if (v->pass == PASS_MARKERS_OF_FILES)
        buf_u8(&c->key, '/');
    args.key = buf_span(&c->key);
    if (c->key.err < 0 || is_checked(v, args.key)) {
        window_leave(slot);
        return c->key.err;
    }
    return window_begun(slot, client_read(v->job.op.c, &args, on_sealed, slot));
}

/* --- the job --- */

static bool needs_check(const struct mutation *m, enum pass pass)
{
    if (record_is_live(m->before) || m->outcome != MUTATION_PENDING ||
        key_is_marker(m->key) != (pass == PASS_DIRECTORIES))
        return false;
    return pass != PASS_MARKERS_OF_FILES || (record_is_live(m->after) && m->key.len < KEY_LEN_MAX);
}

/* Returns the next mutation whose check may start now, or NULL. */
static struct mutation *next_mutation(struct vacating *v)
{
    for (; v->pass != PASS_DONE; v->pass++, v->next = 0) {
        while (v->next < v->batch->n)
            if (needs_check(&v->batch->mutations[v->next++], v->pass))
                return &v->batch->mutations[v->next - 1];
        if (v->pass == PASS_DIRECTORIES && v->window.n > 0)
            break;
    }
    return NULL;
}

static void vacating_step(struct job *job)
{
    struct vacating *v = (struct vacating *)job;
    struct mutation *m;

    while (v->err == 0 && window_has_room(&v->window, 0) && (m = next_mutation(v)) != NULL)
        v->err = start_check(v, m);
    if (v->window.n == 0)
        job_finish(job, v->err);
}

static void vacating_finish(struct job *job, int err)
{
    struct vacating *v = (struct vacating *)job;

    (void)err;
    for (struct check *c = v->checks; c < v->checks + WINDOW_SIZE_MAX; c++) {
        buf_fini(&c->key);
        buf_fini(&c->copy_key);
    }
}

struct op *journal_vacate(struct job *parent, struct journal_batch *batch)
{
    static const struct job_type type = {sizeof(struct vacating), OP_OF_NODE, vacating_step,
                                         vacating_finish};
    struct vacating *v = job_new_untimed(&type, parent->op.c, batch->tree, job_resume, parent);

    assert(batch->phase == JOURNAL_UNCOMMITTED && batch->displaced != NULL);
    if (v == NULL)
        return NULL;
    v->batch = batch;
    v->job.window = &v->window;
    window_init(&v->window, v, WINDOW_SIZE_MAX, 0);
    return &v->job.op;
}
