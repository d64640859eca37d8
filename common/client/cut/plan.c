/*
 * plan.c - fixes the records of both ends of each rename and directory move that bears on a prefix.
 *
 * It begins with the prefix's ancestors, and with the keys below it that some node has in a rename
 * or move. Each record that it fixes may name another. A move into the prefix makes it search the
 * source directory as well. The homes of linked files that it meets are fixed if a write was in
 * flight; walk.c sees to those that only aliases lead to.
 */
#include "common/client/cut/cut_impl.h"

#include <stdlib.h>

#include "common/client/move/check.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/rename_note.h"

/* Keys as u16 bytes, first in, first out. */
struct queue {
    struct buf keys;
    size_t done_len;
};

struct planning {
    struct job job;
    struct cut *cut;
    struct queue keys, prefixes; /* to fix; to search, the first one from `position` on */
    struct buf position;
    struct cut_page page;
};

static bool queue_is_empty(const struct queue *q)
{
    return q->done_len == q->keys.len;
}

/* The result is valid until the next key is added. */
static struct span queue_first(const struct queue *q)
{
    struct cursor c = cursor_of(span_of(q->keys.data + q->done_len, q->keys.len - q->done_len));

    return cursor_bytes16(&c);
}

static void queue_pop(struct queue *q)
{
    q->done_len += sizeof(uint16_t) + queue_first(q).len;
}

/* --- fixed records ---------------------------------------------------------------------------- */

static void search_too(struct planning *p, struct span prefix)
{
    for (struct cursor c = cursor_of(buf_span(&p->prefixes.keys)); cursor_left(&c) > 0;)
        if (span_has_prefix(prefix, cursor_bytes16(&c)))
            return;
    buf_bytes16(&p->prefixes.keys, prefix);
}

static int fix(struct planning *p, struct span key, const struct record *rec)
{
    struct move_claim claim = marker_claim(key, rec);
    struct move_origin origin = marker_origin(rec);
    struct note intent;

    if (record_intent(rec, &intent))
        buf_bytes16(&p->keys.keys, intent.key);
    if (claim.committed)
        buf_bytes16(&p->keys.keys, claim.to);
    if (origin.number != 0) {
        buf_bytes16(&p->keys.keys, origin.from);
        search_too(p, origin.from);
    }
    return cut_page_insert(&p->cut->fixed, key, rec);
}

/* --- moves ------------------------------------------------------------------------------------ */

const struct cut_move *cut_move_of(const struct cut *cut, struct span key)
{
    for (size_t i = cut->n_moves; i-- > 0;) /* in key order, so the innermost comes first */
        if (span_has_prefix(key, cut->moves[i].from))
            return &cut->moves[i];
    return NULL;
}

void cut_rebase(struct buf *out, struct span key, struct span from, struct span to)
{
    buf_set(out, to);
    if (key.len > from.len)
        buf_add(out, key.data + from.len, key.len - from.len);
}

/* Returns the target of the committed move that this marker is the source of, or nothing. */
static struct span target_of(const struct cut *cut, struct span key, const struct record *marker)
{
    struct move_claim claim = marker_claim(key, marker);
    const struct record *target = claim.committed ? cut_fixed(cut, claim.to) : NULL;

    if (target == NULL || !record_is_live(target) ||
        (marker_origin(target).number != marker->rdev && target->rdev != marker->rdev))
        return (struct span){0};
    return claim.to;
}

/* An ancestor of a target may be moving too. Forged claims may form a cycle. */
static int follow_ancestors(const struct cut *cut, struct cut_move *m)
{
    const struct cut_move *outer;

    buf_add_span(&m->to, target_of(cut, m->from, cut_fixed(cut, m->from)));
    for (size_t n = 1; n < cut->n_moves && (outer = cut_move_of(cut, buf_span(&m->to))) != NULL;
         n++) {
        struct buf inner = m->to;

        m->to = (struct buf){0};
        cut_rebase(&m->to, buf_span(&inner), outer->from,
                   target_of(cut, outer->from, cut_fixed(cut, outer->from)));
        buf_fini(&inner);
    }
    return m->to.err;
}

static int find_moves(struct cut *cut)
{
    int err = 0;

    cut->moves = calloc(cut->fixed.n + 1, sizeof(*cut->moves));
    if (cut->moves == NULL)
        return -ENOMEM;
    for (size_t i = 0; i < cut->fixed.n; i++) {
        struct span key = buf_span(&cut->fixed.rows[i].key);

        if (target_of(cut, key, &cut->fixed.rows[i].rec.rec).len > 0)
            cut->moves[cut->n_moves++].from = key;
    }
    for (size_t i = 0; err == 0 && i < cut->n_moves; i++)
        err = follow_ancestors(cut, &cut->moves[i]);
    return err;
}

void move_check_cut(struct move_check *mc, const struct cut *cut)
{
    bool is_denied = false;

    for (size_t i = 0; i < cut->fixed.n; i++) {
        const struct cut_row *row = &cut->fixed.rows[i];

        is_denied |= cut_is_denied(&row->rec.rec);
        if (marker_is_moving(buf_span(&row->key), &row->rec.rec))
            move_check_seen(mc, buf_span(&row->key), row->rec.rec.version);
    }
    if (is_denied)
        move_check_path(mc, buf_span(&cut->prefix));
}

/* --- the job ---------------------------------------------------------------------------------- */

static void on_looked_up(void *arg, int err, const struct err *why)
{
    struct planning *p = arg;

    if (err == 0)
        err = fix(p, buf_span(&p->page.rows[0].key), &p->page.rows[0].rec.rec);
    job_resume(&p->job, err, why);
}

static void on_searched(void *arg, int err, const struct err *why)
{
    struct planning *p = arg;

    if (err == -EACCES && p->prefixes.done_len > 0) { /* beyond the token's prefix */
        cut_page_fini(&p->page);
        err = 0;
    }
    for (size_t i = 0; err == 0 && i < p->page.n; i++)
        buf_bytes16(&p->keys.keys, buf_span(&p->page.rows[i].key));
    buf_fini(&p->position);
    buf_add_span(&p->position, buf_span(&p->page.next));
    if (!p->page.more)
        queue_pop(&p->prefixes);
    job_resume(&p->job, err < 0 ? err : p->position.err, why);
}

static void planning_step(struct job *job)
{
    struct planning *p = container_of(job, struct planning, job);

    while (!queue_is_empty(&p->keys) && cut_fixed(p->cut, queue_first(&p->keys)) != NULL)
        queue_pop(&p->keys);
    if (p->keys.keys.err < 0 || p->prefixes.keys.err < 0 || p->cut->prefix.err < 0) {
        job_finish(job, -ENOMEM);
    } else if (!queue_is_empty(&p->keys)) {
        job_await(job,
                  cut_look_up(p->cut, queue_first(&p->keys), false, &p->page, on_looked_up, p));
    } else if (!queue_is_empty(&p->prefixes)) {
        struct cut_range range = {queue_first(&p->prefixes), buf_span(&p->position), .limit = 0};

        job_await(job, cut_scan_unsettled(p->cut, &range, &p->page, on_searched, p));
    } else {
        job_finish(job, find_moves(p->cut));
    }
}

static void planning_finish(struct job *job, int err)
{
    struct planning *p = container_of(job, struct planning, job);

    (void)err;
    buf_fini(&p->keys.keys);
    buf_fini(&p->prefixes.keys);
    buf_fini(&p->position);
    cut_page_fini(&p->page);
}

struct op *cut_plan(struct cut *cut, struct span prefix, op_done_fn *done, void *arg)
{
    static const struct job_type type = {sizeof(struct planning), OP_OF_NODE, planning_step,
                                         planning_finish};
    struct planning *p = job_new_untimed(&type, cut->c, (struct span){0}, done, arg);

    if (p == NULL)
        return NULL;
    p->cut = cut;
    buf_set(&cut->prefix, prefix);
    buf_bytes16(&p->prefixes.keys, prefix);
    for (size_t len = 1; len < prefix.len; len++)
        if (prefix.data[len - 1] == '/')
            buf_bytes16(&p->keys.keys, span_of(prefix.data, len));
    return &p->job.op;
}
