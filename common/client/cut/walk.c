/*
 * walk.c - one page of the files of a cut.
 *
 * The names below a prefix come from the keys there, and from the source of each directory move
 * that leads there. A page of each is collected, as far as all of them reach. Then renames of
 * single keys and aliases are resolved, and the rows sorted by name.
 */
#include "common/client/cut/cut_impl.h"

#include <stdlib.h>

#include "common/base/log.h"
#include "common/base/minmax.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/keypath.h"
#include "common/proto/rename_note.h"

/* Whose record the row that is being resolved has. */
enum stop { AT_NAME, AT_FIRST_HOME, AT_INTERNAL_HOME };

struct walk {
    struct job job;
    struct cut *cut;
    struct cut_range range;
    struct cut_page *out;
    size_t n_collected;             /* sources: the prefix itself, and then each move */
    struct buf prefix, start_after; /* of the source being scanned */
    size_t n_resolved;              /* rows */
    enum stop stop;
    struct record_copy alias; /* of that row, unless it is AT_NAME */
    struct cut_page page;     /* of the last scan or lookup */
    bool has_looked_up;
};

/* --- collecting ------------------------------------------------------------------------------- */

static const struct cut_move *source_of(const struct walk *w)
{
    return w->n_collected > 0 ? &w->cut->moves[w->n_collected - 1] : NULL;
}

static void name_key(struct buf *out, const struct cut_move *m, struct span key)
{
    cut_rebase(out, key, m != NULL ? m->from : (struct span){0},
               m != NULL ? buf_span(&m->to) : (struct span){0});
}

static bool is_listed(const struct record *rec)
{
    return record_is_live(rec) || cut_is_damaged(rec);
}

/* A damaged record may hide a rename or move, and so puts other names in doubt too. */
static int check_damage(struct walk *w, const struct cut_row *row)
{
    if (w->range.lists_damaged || !cut_is_damaged(&row->rec.rec))
        return 0;
    return cut_blame_damage(&w->job.why, buf_span(&row->key));
}

/* Adds a record to the page if its name is in the range. The target stands for a source. */
static int collect(struct walk *w, struct span key, const struct record *rec)
{
    const struct cut_move *m = cut_move_of(w->cut, key);
    struct cut_row *row;
    struct buf name = {0};
    int err;

    if (!is_listed(rec) || key_is_internal(key) || (m != NULL && key.len == m->from.len))
        return 0;
    name_key(&name, m, key);
    err = name.err;
    if (err == 0 && name.len > KEY_LEN_MAX)
        err = err_set(&w->job.why, -EBUSY, "%s is too long for the directory that it is moving to",
                      log_quote(key.data, key.len));
    if (err == 0 && span_has_prefix(buf_span(&name), w->range.prefix) &&
        span_cmp(buf_span(&name), w->range.start_after) > 0) {
        row = cut_page_add(w->out, key, rec);
        if (row != NULL) {
            row->name = name;
            return 0;
        }
        err = -ENOMEM;
    }
    buf_fini(&name);
    return err;
}

/* Ends the page at the name of this key of the present source, unless it ends sooner. */
static int limit_page(struct walk *w, struct span key)
{
    struct buf name = {0};

    name_key(&name, source_of(w), key);
    if (name.err == 0 && w->out->more && span_cmp(buf_span(&name), buf_span(&w->out->next)) >= 0) {
        buf_fini(&name);
        return 0;
    }
    buf_fini(&w->out->next);
    w->out->next = name;
    w->out->more = true;
    return name.err;
}

static void on_scanned(void *arg, int err, const struct err *why)
{
    struct walk *w = arg;

    w->job.why = *why;
    for (size_t i = 0; err == 0 && i < w->page.n; i++) {
        struct span key = buf_span(&w->page.rows[i].key);

        if (cut_move_of(w->cut, key) == source_of(w) && cut_fixed(w->cut, key) == NULL)
            err = collect(w, key, &w->page.rows[i].rec.rec);
    }
    if (err == 0 && w->page.more)
        err = limit_page(w, buf_span(&w->page.next));
    w->n_collected++;
    job_resume(&w->job, err, &w->job.why);
}

/* Translates the range into keys of the present source. False: it has none in the range. */
static bool aim_at_source(struct walk *w)
{
    const struct cut_move *m = source_of(w);
    struct span from = m != NULL ? m->from : (struct span){0};
    struct span to = m != NULL ? buf_span(&m->to) : (struct span){0};
    struct span prefix = w->range.prefix, after = w->range.start_after;

    if (span_has_prefix(to, prefix))
        prefix = to;
    if (!span_has_prefix(prefix, to) || (!span_has_prefix(after, to) && span_cmp(after, to) > 0))
        return false;
    cut_rebase(&w->prefix, prefix, to, from);
    buf_clear(&w->start_after);
    if (span_has_prefix(after, to))
        cut_rebase(&w->start_after, after, to, from);
    w->start_after.len = min_u64(w->start_after.len, KEY_LEN_MAX);
    return w->prefix.len <= KEY_LEN_MAX;
}

static int collect_fixed(struct walk *w)
{
    const struct cut_page *fixed = &w->cut->fixed;
    int err = 0;

    for (size_t i = 0; err == 0 && i < fixed->n; i++) {
        err = check_damage(w, &fixed->rows[i]);
        if (err == 0)
            err = collect(w, buf_span(&fixed->rows[i].key), &fixed->rows[i].rec.rec);
    }
    return err;
}

/* --- resolving -------------------------------------------------------------------------------- */

static bool is_in_page(const struct walk *w, const struct cut_row *row)
{
    return !w->out->more || span_cmp(buf_span(&row->name), buf_span(&w->out->next)) <= 0;
}

static void on_looked_up(void *arg, int err, const struct err *why)
{
    struct walk *w = arg;
    const struct cut_row *row = w->page.rows;

    w->job.why = *why;
    if (err == 0)
        err = check_damage(w, row);
    if (err == 0 && row->is_disputed)
        err = cut_page_insert(&w->cut->disputed, buf_span(&row->key), &row->rec.rec);
    w->has_looked_up = true;
    job_resume(&w->job, err, &w->job.why);
}

/* Returns the key's record; or NULL, and the walk goes on once it has been looked up. */
static const struct record *need(struct walk *w, struct span key)
{
    const struct record *rec = cut_fixed(w->cut, key);

    if (rec == NULL)
        rec = cut_page_find(&w->cut->disputed, key);
    if (rec == NULL && w->has_looked_up)
        rec = cut_page_find(&w->page, key);
    if (rec == NULL)
        job_await(&w->job, cut_look_up(w->cut, key, true, &w->page, on_looked_up, w));
    return rec;
}

/* True if a move has only reserved this marker. It then shows as it would after a withdrawal. */
static bool is_only_reserved(const struct cut_row *row, struct span from,
                             const struct record *source)
{
    struct move_claim claim = marker_claim(from, source);

    return claim.id != 0 && !claim.committed && span_eq(claim.to, buf_span(&row->key)) &&
           source->rdev == marker_origin(&row->rec.rec).number;
}

/* A directory that has arrived gets its number, and none keeps the attributes of a move. */
static int resolve_marker(const struct cut *cut, struct cut_row *row)
{
    struct record rec = row->rec.rec;
    struct move_origin origin = marker_origin(&rec);
    const struct cut_move *m = origin.number != 0 ? cut_move_of(cut, origin.from) : NULL;
    const struct record *source = origin.number != 0 ? cut_fixed(cut, origin.from) : NULL;
    struct buf attrs = {0};
    int err;

    if (source != NULL && is_only_reserved(row, origin.from, source)) {
        rec = marker_decode(buf_span(&row->key), origin.replaced);
        rec.version = row->rec.rec.version;
        return record_replace(&row->rec, record_is_live(&rec) ? &rec : &(struct record){0});
    }
    err = marker_set_claim(rec.attrs, (struct move_claim){0}, &attrs);
    if (source != NULL &&
        (source->rdev != origin.number || (m != NULL && span_eq(m->from, origin.from))))
        rec.rdev = origin.number;
    rec.attrs = buf_span(&attrs);
    if (err == 0)
        err = record_replace(&row->rec, &rec);
    buf_fini(&attrs);
    return err;
}

/* These return 0, an error, or -EINPROGRESS: see need(). */
static int resolve_intent(struct walk *w, struct cut_row *row)
{
    const struct record *target;
    struct note intent;

    if (!record_intent(&row->rec.rec, &intent))
        return 0;
    target = need(w, intent.key);
    if (target == NULL)
        return -EINPROGRESS;
    return record_resolve(&row->rec, record_outcome(target, intent.id) == RENAME_COMMITTED);
}

/* Gives the row the next key at which its alias's home may be, and the record there. */
static int go_to_home(struct walk *w, struct cut_row *row, struct alias alias)
{
    const struct record *home;

    buf_clear(&row->key);
    if (w->stop == AT_NAME)
        buf_add_span(&row->key, alias.home);
    else
        link_internal_key(&row->key, alias.group, alias.home);
    if (row->key.err < 0)
        return row->key.err;
    home = need(w, buf_span(&row->key));
    if (home == NULL)
        return -EINPROGRESS;
    if (cut_is_denied(home))
        return -EACCES;
    w->stop++;
    return record_replace(&row->rec, home);
}

/* Keeps only their number, as a snapshot does, or each name would hold the ids of all others. */
static int count_links(struct cut_row *row)
{
    struct record rec = row->rec.rec;

    rec.links = (struct links){LINK_COPY, rec.links.group, .id = record_n_links(&rec)};
    return record_replace(&row->rec, &rec);
}

static int resolve_alias(struct walk *w, struct cut_row *row)
{
    int err = resolve_intent(w, row);

    if (err == 0 && w->stop == AT_NAME)
        err = record_is_alias(&row->rec.rec) ? record_replace(&w->alias, &row->rec.rec) : 1;
    while (err == 0) {
        struct alias alias = record_alias(&w->alias.rec);

        if (cut_is_damaged(&row->rec.rec))
            return 0;
        if (record_has_link(&row->rec.rec, alias.group, alias.id))
            return count_links(row);
        if (w->stop == AT_INTERNAL_HOME) /* it dangles */
            return record_replace(&row->rec, &(struct record){0});
        err = go_to_home(w, row, alias);
        if (err == 0)
            err = resolve_intent(w, row);
    }
    if (err == -EACCES)
        return record_replace(&row->rec, &w->alias.rec);
    return err < 0 ? err : 0;
}

static int resolve(struct walk *w, struct cut_row *row)
{
    int err = resolve_alias(w, row);

    if (err < 0)
        return err;
    w->stop = AT_NAME;
    if (key_is_marker(buf_span(&row->name)) && row->rec.rec.attrs.len > 0)
        err = resolve_marker(w->cut, row);
    return err;
}

/* --- the page --------------------------------------------------------------------------------- */

static int compare_names(const void *a, const void *b)
{
    return span_cmp(buf_span(&((const struct cut_row *)a)->name),
                    buf_span(&((const struct cut_row *)b)->name));
}

static int finish_page(struct walk *w)
{
    struct cut_page *out = w->out;
    size_t n = 0;

    for (size_t i = 0; i < out->n; i++) {
        if (is_in_page(w, &out->rows[i]) && is_listed(&out->rows[i].rec.rec))
            out->rows[n++] = out->rows[i];
        else
            cut_row_fini(&out->rows[i]);
    }
    out->n = n;
    if (n > 1 && w->cut->fixed.n > 0)
        qsort(out->rows, n, sizeof(out->rows[0]), compare_names);
    for (size_t i = 1; i < n; i++)
        if (compare_names(&out->rows[i - 1], &out->rows[i]) == 0)
            return err_set(&w->job.why, -EBUSY, "%s is in the way of a directory move",
                           log_quote(out->rows[i].name.data, out->rows[i].name.len));
    return 0;
}

static void walk_step(struct job *job)
{
    struct walk *w = container_of(job, struct walk, job);
    int err = 0;

    while (w->n_collected <= w->cut->n_moves && !aim_at_source(w))
        w->n_collected++;
    if (w->prefix.err < 0 || w->start_after.err < 0) {
        job_finish(job, -ENOMEM);
        return;
    }
    if (w->n_collected <= w->cut->n_moves) {
        struct cut_range range = {buf_span(&w->prefix), buf_span(&w->start_after), w->range.limit,
                                  w->range.lists_damaged};

        job_await(job, cut_scan(w->cut, &range, &w->page, on_scanned, w));
        return;
    }
    for (; err == 0 && w->n_resolved < w->out->n; w->n_resolved += err == 0)
        if (is_in_page(w, &w->out->rows[w->n_resolved]))
            err = resolve(w, &w->out->rows[w->n_resolved]);
    if (err != -EINPROGRESS)
        job_finish(job, err < 0 ? err : finish_page(w));
}

static void walk_finish(struct job *job, int err)
{
    struct walk *w = container_of(job, struct walk, job);

    (void)err;
    buf_fini(&w->prefix);
    buf_fini(&w->start_after);
    cut_page_fini(&w->page);
    record_copy_fini(&w->alias);
}

struct op *cut_list(struct cut *cut, const struct cut_range *range, struct cut_page *out,
                    op_done_fn *done, void *arg)
{
    static const struct job_type type = {sizeof(struct walk), OP_OF_NODE, walk_step, walk_finish};
    struct walk *w = job_new_untimed(&type, cut->c, (struct span){0}, done, arg);
    int err;

    if (w == NULL)
        return NULL;
    w->cut = cut;
    w->range = *range;
    w->out = out;
    cut_page_fini(out);
    err = collect_fixed(w);
    if (err < 0)
        op_fail_soon(&w->job.op, err);
    return &w->job.op;
}
