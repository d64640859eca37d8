/*
 * scan.c - asks the views for a page, and merges the answers of nodes that cover the ring, as far
 * as all of them reach. The newest record of a key counts, as after a PREPARE.
 */
#include "common/client/cut/cut_impl.h"

#include <stdlib.h>
#include <string.h>

#include "common/base/log.h"
#include "common/proto/key_class.h"
#include "common/proto/links.h"
#include "common/proto/snapshot/view_page.h"

struct scan {
    struct job job; /* its key is the prefix */
    struct cut *cut;
    struct message m;
    bool of_key;      /* cut_look_up() */
    bool compares;    /* it needs the answers of all views */
    bool has_dispute; /* further answers may show that a record was not chosen */
    bool lists_damaged;
    unsigned n_rounds;
    struct cut_page *out;
};

/* --- pages ------------------------------------------------------------------------------------ */

void cut_row_fini(struct cut_row *row)
{
    buf_fini(&row->name);
    buf_fini(&row->key);
    record_copy_fini(&row->rec);
}

void cut_page_fini(struct cut_page *page)
{
    for (size_t i = 0; i < page->n; i++)
        cut_row_fini(&page->rows[i]);
    free(page->rows);
    buf_fini(&page->next);
    *page = (struct cut_page){0};
}

struct cut_row *cut_page_add(struct cut_page *page, struct span key, const struct record *rec)
{
    struct cut_row row = {0};

    if (page->n == page->cap) {
        struct cut_row *rows = reallocarray(page->rows, 2 * page->cap + 1, sizeof(row));

        if (rows == NULL)
            return NULL;
        page->rows = rows;
        page->cap = 2 * page->cap + 1;
    }
    buf_add_span(&row.key, key);
    if (row.key.err < 0 || record_copy(rec, &row.rec) < 0) {
        cut_row_fini(&row);
        return NULL;
    }
    page->rows[page->n] = row;
    return &page->rows[page->n++];
}

/* Returns the index of the first row whose key is not below this one. */
static size_t position_of(const struct cut_page *page, struct span key)
{
    size_t low = 0, high = page->n;

    while (low < high) {
        size_t middle = low + (high - low) / 2;

        if (span_cmp(buf_span(&page->rows[middle].key), key) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

const struct record *cut_page_find(const struct cut_page *page, struct span key)
{
    size_t i = position_of(page, key);

    if (i == page->n || !span_eq(buf_span(&page->rows[i].key), key))
        return NULL;
    return &page->rows[i].rec.rec;
}

int cut_page_insert(struct cut_page *page, struct span key, const struct record *rec)
{
    size_t i = position_of(page, key);
    struct cut_row *last = cut_page_add(page, key, rec), row;

    if (last == NULL)
        return -ENOMEM;
    row = *last;
    memmove(&page->rows[i + 1], &page->rows[i], (page->n - 1 - i) * sizeof(row));
    page->rows[i] = row;
    return 0;
}

/* --- merging ---------------------------------------------------------------------------------- */

int cut_blame_damage(struct err *why, struct span key)
{
    return err_set(why, -EBADMSG, "too many copies of %s are damaged",
                   log_quote(key.data, key.len));
}

struct source {
    unsigned node;
    struct cursor rest;
    struct view_row row; /* the next one; no key: the page has ended */
    /* Its copy of the key that is being merged: */
    struct record rec;
    struct headcount weight; /* none if it is no replica, or cannot read the record */
};

static int advance(const struct scan *s, struct source *src)
{
    struct span previous = src->row.key;

    if (!view_row_next(&src->rest, &src->row)) {
        src->row = (struct view_row){0};
        return src->rest.err < 0 ? -EPROTO : 0;
    }
    return key_check_stored(src->row.key) == 0 && span_cmp(src->row.key, previous) > 0 &&
                   span_has_prefix(src->row.key, buf_span(&s->job.op.key))
               ? 0
               : -EPROTO;
}

/* What the sources have of one key. */
struct copies {
    struct record newest;
    struct headcount intact; /* the replicas that can read their record, or have none */
    bool damaged, in_transit, differ;
};

static void add_copy(struct copies *all, struct span key, struct source *src, bool first)
{
    if (span_eq(src->row.key, key) && record_decode(src->row.record, key, &src->rec) < 0) {
        all->damaged = true;
        src->rec = (struct record){0};
        src->weight = (struct headcount){0};
        return;
    }
    headcount_add(&all->intact, src->weight);
    all->in_transit |= record_is_in_transit(key, &src->rec);
    all->differ |= !first && ballot_cmp(src->rec.version, all->newest.version) != 0;
    if (ballot_cmp(src->rec.version, all->newest.version) > 0)
        all->newest = src->rec;
}

/*
 * Returns the oldest record that some quorum has nothing newer than. No newer one was chosen, and
 * one that full disks have refused may stay on a minority for long, unseen by any read.
 */
static const struct record *oldest_safe(const struct source *sources, size_t n,
                                        struct headcount quorum, const struct record *newest)
{
    const struct record *oldest = newest;

    for (const struct source *src = sources; src < sources + n; src++) {
        struct headcount not_newer = {0};

        for (const struct source *other = sources; other < sources + n; other++)
            if (ballot_cmp(other->rec.version, src->rec.version) <= 0)
                headcount_add(&not_newer, other->weight);
        if (headcount_meets(not_newer, quorum) && ballot_cmp(src->rec.version, oldest->version) < 0)
            oldest = &src->rec;
    }
    return oldest;
}

/* Takes the key's rows from the sources. -EBADMSG: those that can read it are no quorum. */
static int merge_key(struct scan *s, struct source *sources, size_t n, struct span key)
{
    const struct layout *l = s->cut->layout;
    struct copies all = {0};
    const struct record *rec = &all.newest;
    bool first = true;
    int err = 0;

    for (struct source *src = sources; err == 0 && src < sources + n; src++) {
        src->rec = (struct record){0};
        src->weight = placement_weight(l, key, src->node);
        if (src->weight.ring + src->weight.next > 0) {
            add_copy(&all, key, src, first);
            first = false;
        }
        err = span_eq(src->row.key, key) ? advance(s, src) : 0;
    }
    if (err < 0)
        return err;
    if (s->m.flags & MSG_UNSETTLED) {
        s->compares |= record_is_home(&all.newest);
        if (!all.damaged && !all.in_transit && !all.differ)
            return 0;
    } else if (!headcount_meets(all.intact, placement_quorum(l, key))) {
        if (!s->lists_damaged || round_pending(s->job.op.round) > 0)
            return cut_blame_damage(&s->job.why, key);
        all.newest = CUT_DAMAGED;
    } else if (all.differ) {
        s->has_dispute = true;
        rec = oldest_safe(sources, n, placement_quorum(l, key), rec);
    }
    if (cut_page_add(s->out, key, rec) == NULL)
        return -ENOMEM;
    s->out->rows[s->out->n - 1].is_disputed = all.differ;
    return 0;
}

static int merge_sources(struct scan *s, struct source *sources, size_t n)
{
    for (;;) {
        struct span lowest = {0};
        int err;

        for (size_t i = 0; i < n; i++)
            if (sources[i].row.key.len > 0 &&
                (lowest.len == 0 || span_cmp(sources[i].row.key, lowest) < 0))
                lowest = sources[i].row.key;
        if (lowest.len == 0 || (s->out->more && span_cmp(lowest, buf_span(&s->out->next)) > 0) ||
            (s->of_key && !span_eq(lowest, buf_span(&s->job.op.key))))
            return 0;
        err = merge_key(s, sources, n, lowest);
        if (err < 0)
            return err;
    }
}

/* Merges the answers of the nodes in cut->scratch. */
static int merge(struct scan *s, const struct round *r)
{
    struct source *sources = calloc(r->n, sizeof(*sources));
    struct span horizon = {0};
    int err = sources != NULL ? 0 : -ENOMEM;
    size_t n = 0;

    cut_page_fini(s->out);
    for (const struct leg *leg = r->legs; err == 0 && leg < r->legs + r->n; leg++) {
        if (!s->cut->scratch[leg->node])
            continue;
        sources[n] = (struct source){leg->node, cursor_of(value_span(leg->value)),
                                     .row.key = s->m.start_after};
        err = advance(s, &sources[n++]);
        if (leg->ans.more && (horizon.len == 0 || span_cmp(leg->ans.next, horizon) < 0))
            horizon = leg->ans.next;
    }
    s->out->more = horizon.len > 0;
    buf_add_span(&s->out->next, horizon);
    if (err == 0 && s->out->more &&
        (span_cmp(horizon, s->m.start_after) <= 0 || !span_has_prefix(horizon, buf_span(&r->key))))
        err = -EPROTO;
    if (err == 0)
        err = s->out->next.err < 0 ? s->out->next.err : merge_sources(s, sources, n);
    free(sources);
    return err == -EPROTO ? err_set(&s->job.why, err, "a node has sent a malformed page") : err;
}

/* --- asking ----------------------------------------------------------------------------------- */

/* Sets cut->scratch to the nodes that have views and pass the test. True if they cover the ring. */
static bool select_nodes(struct cut *cut, bool only_up)
{
    for (unsigned i = 0; i < cut->layout->n_nodes; i++)
        cut->scratch[i] = cut->views[i] != 0 && layout_is_member(client_layout(cut->c), i) &&
                          (!only_up || health_up(cut->c->opts.health, i));
    return layout_covered(cut->layout, cut->scratch);
}

static void conclude(struct scan *s, int err)
{
    struct record none = err == -EACCES ? CUT_DENIED : (struct record){0};

    if (s->of_key && (err == -EACCES || (err == 0 && s->out->n == 0))) {
        cut_page_fini(s->out);
        err = cut_page_add(s->out, buf_span(&s->job.op.key), &none) != NULL ? 0 : -ENOMEM;
    }
    job_finish(&s->job, err);
}

/*
 * A home is read once for each of its names. Either all views agree on it, or it is kept. So the
 * nodes that have not told which it is leave the cut.
 */
static bool has_compared(struct scan *s, const struct round *r)
{
    if ((s->compares || s->has_dispute) && round_has_time(r))
        return false;
    for (unsigned i = 0; s->compares && i < s->cut->layout->n_nodes; i++)
        if (!s->cut->scratch[i])
            s->cut->views[i] = 0;
    return true;
}

static void on_page(struct round *r, struct leg *leg)
{
    struct scan *s = container_of(r->op, struct scan, job.op);
    struct op *op = r->op;
    int err = leg->err == -EACCES ? -EACCES : cut_is_covered(s->cut, r) ? merge(s, r) : -EHOSTDOWN;

    if (leg->err == -ENOENT)
        s->cut->views[leg->node] = 0;
    if (err == -EHOSTDOWN || err == -EACCES)
        round_explain(r, &s->job.why);
    if (err == 0 ? !has_compared(s, r)
                 : (err == -EHOSTDOWN || err == -EBADMSG) && round_pending(r) > 0)
        return;
    if (err != -EHOSTDOWN) {
        conclude(s, err);
        return;
    }
    round_drop(op);
    op_wake_at(op, transport_now_us(op->c->opts.transport) + op_backoff_us(op, s->n_rounds));
}

/* Also asks again, with more patience, if the nodes are slow. */
static void scan_step(struct job *job)
{
    struct scan *s = container_of(job, struct scan, job);
    struct round *r;

    if (job->op.round != NULL && cut_is_covered(s->cut, job->op.round) &&
        merge(s, job->op.round) == 0 && has_compared(s, job->op.round)) {
        conclude(s, 0);
        return;
    }
    job->op.layout = client_layout(job->op.c);
    if (!select_nodes(s->cut, true) && !select_nodes(s->cut, false)) {
        job_finish(job, job->why.msg[0] != '\0'
                            ? err_wrap(&job->why, -ESTALE, "too many nodes have lost their views")
                            : err_set(&job->why, -ESTALE, "too many nodes have lost their views"));
        return;
    }
    r = cut_round(s->cut, &job->op, on_page);
    if (r == NULL) {
        job_finish(job, -ENOMEM);
        return;
    }
    for (unsigned i = 0; i < r->n; i++)
        round_send(r, i, &s->m);
    op_wake_at(&job->op, round_slow_us(r) + s->n_rounds++ * (uint64_t)HEALTH_SLOW_MIN_US);
}

static void scan_finish(struct job *job, int err)
{
    (void)job, (void)err;
}

static struct scan *scan_new(struct cut *cut, const struct cut_range *range, struct cut_page *out,
                             op_done_fn *done, void *arg)
{
    static const struct job_type type = {sizeof(struct scan), OP_OF_NODE, scan_step, scan_finish};
    struct scan *s = job_new(&type, cut->c, range->prefix, 0);

    if (s == NULL)
        return NULL;
    s->cut = cut;
    s->m = (struct message){.kind = MSG_VIEW,
                            .cut = cut->id,
                            .start_after = range->start_after,
                            .limit = range->limit != 0 ? range->limit : LIST_LIMIT_DEFAULT};
    s->lists_damaged = range->lists_damaged;
    s->out = out;
    s->job.done = done;
    s->job.arg = arg;
    return s;
}

struct op *cut_scan(struct cut *cut, const struct cut_range *range, struct cut_page *out,
                    op_done_fn *done, void *arg)
{
    struct scan *s = scan_new(cut, range, out, done, arg);

    return s != NULL ? &s->job.op : NULL;
}

struct op *cut_scan_unsettled(struct cut *cut, const struct cut_range *range, struct cut_page *out,
                              op_done_fn *done, void *arg)
{
    struct scan *s = scan_new(cut, range, out, done, arg);

    if (s == NULL)
        return NULL;
    s->m.flags = MSG_UNSETTLED;
    return &s->job.op;
}

struct op *cut_look_up(struct cut *cut, struct span key, bool compare, struct cut_page *out,
                       op_done_fn *done, void *arg)
{
    struct scan *s = scan_new(cut, &(struct cut_range){.prefix = key, .limit = 1}, out, done, arg);

    if (s == NULL)
        return NULL;
    s->of_key = true;
    s->lists_damaged = true;
    s->compares = compare;
    return &s->job.op;
}
