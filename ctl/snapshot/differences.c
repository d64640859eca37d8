/* differences.c - walks both sides in step, a page at a time. */
#include "ctl/snapshot/differences.h"

#include "common/client/capture/copy.h"
#include "common/client/keys/expire.h"
#include "common/proto/key_class.h"
#include "ctl/archive/member.h"
#include "ctl/backup/markers.h"
#include "ctl/base/output.h"

struct side {
    int (*list)(struct cluster *c, struct cut *cut, const struct cut_range *range,
                struct cut_page *out, struct err *why);
    struct span (*name_of)(const struct cut_row *row);
    struct span prefix;
    struct cut_page page;
    size_t at;
};

static struct span live_name(const struct cut_row *row)
{
    return buf_span(&row->name);
}

static struct span saved_name(const struct cut_row *row)
{
    return key_placed_as(buf_span(&row->key));
}

/*
 * Returns 1 if the row stands for a name, or 0. A snapshot keeps a key beyond its expiry, but
 * restoring that would only have it deleted again. It also keeps the soft-deleted markers of empty
 * directories.
 */
static int counts(const struct comparison *c, const struct cut_row *row, struct err *err)
{
    struct span key = buf_span(&row->key);
    const struct record *rec = &row->rec.rec;
    bool is_gone = !record_is_live(rec) || expiry_is_due(rec->expires_ns, cluster_now(c->cluster));
    int rc = 0;

    if (key_is_internal(key) && key_is_soft_deleted(key, rec->mode))
        rc = marker_is_missing(c->cluster, key, &is_gone, err);
    return rc < 0 ? rc : !is_gone;
}

/* Sets *out to the side's next row that counts, or NULL at its end. */
static int peek(const struct comparison *c, struct side *s, const struct cut_row **out,
                struct err *err)
{
    int rc = 0;

    for (*out = NULL; rc == 0;) {
        struct cut_page previous = s->page;

        for (; s->at < s->page.n; s->at++) {
            const struct cut_row *row = &s->page.rows[s->at];

            rc = selection_has(c->selection, s->name_of(row)) ? counts(c, row, err) : 0;
            if (rc != 0)
                break;
        }
        if (rc == 1)
            *out = &s->page.rows[s->at];
        if (rc != 0 || !s->page.more)
            return rc < 0 ? rc : 0;
        s->page = (struct cut_page){0};
        s->at = 0;
        rc = s->list(c->cluster, c->cut,
                     &(struct cut_range){s->prefix, buf_span(&previous.next), .limit = 0}, &s->page,
                     err);
        cut_page_fini(&previous);
    }
    return err_wrap(err, rc, "cannot list the keys");
}

/* --- comparing -------------------------------------------------------------------------------- */

static int same_bytes(struct cluster *cluster, const struct name_pair *p, bool *out,
                      struct err *err)
{
    const struct cut_row *rows[] = {p->live, p->saved};
    struct read_result res[2] = {{0}};
    int rc = 0;

    for (unsigned i = 0; rc == 0 && i < 2; i++) {
        struct read_args args = cut_read_args(rows[i], INLINE_VALUE_MAX);

        rc = cluster_read(cluster, &args, NULL, &res[i]);
        if (rc < 0 && i == 1)
            *err = res[i].why;
    }
    *out = rc == 0 && span_eq(value_span(res[0].value), value_span(res[1].value));
    rc = res[1].err; /* a live value that cannot be read is worth replacing */
    read_result_fini(&res[0]);
    read_result_fini(&res[1]);
    return output_blame_key(err, rc, p->name);
}

/* The times of access and of change do not count. */
static bool same_attributes(const struct record *a, const struct record *b)
{
    return a->size == b->size && a->mode == b->mode && a->uid == b->uid && a->gid == b->gid &&
           a->mtime_ns == b->mtime_ns && a->expires_ns == b->expires_ns &&
           span_eq(a->attrs, b->attrs) && member_device(a) == member_device(b);
}

/* Returns the name under which the row's file was matched; empty if it was not yet. */
static struct span match_of(const struct link_table *files, const struct cut_row *row)
{
    uint64_t group = row->rec.rec.links.group;

    return group != 0 ? link_table_find(files, group) : (struct span){0};
}

static int add_match(struct link_table *files, const struct cut_row *row, struct span name)
{
    uint64_t group = row->rec.rec.links.group;

    return group != 0 ? link_table_add(files, group, name) : 0;
}

/* For two files with equal contents. Sets *out to whether the live one stands for the saved one. */
static int match(struct comparison *c, const struct name_pair *p, bool *out)
{
    struct span live = match_of(&c->live_files, p->live);
    struct span saved = match_of(&c->saved_files, p->saved);
    int rc;

    if (live.len > 0 || saved.len > 0) {
        *out = span_eq(live.len > 0 ? live : p->name, saved.len > 0 ? saved : p->name);
        return 0;
    }
    rc = add_match(&c->live_files, p->live, p->name);
    return rc < 0 ? rc : add_match(&c->saved_files, p->saved, p->name);
}

static int compare(struct comparison *c, struct name_pair *p, struct err *err)
{
    const struct record *live = &p->live->rec.rec, *saved = &p->saved->rec.rec;
    bool same = same_attributes(live, saved);
    int rc = 0;

    p->same_file = record_renumbered(live, c->number) == saved->rdev;
    if (same && live->size > 0 && !copy_is_of(saved, live)) {
        if (live->size <= INLINE_VALUE_MAX)
            rc = same_bytes(c->cluster, p, &same, err);
        else
            same = record_is_tree(live) && block_ref_eq(live->root, saved->root);
    }
    if (rc == 0 && same)
        rc = match(c, p, &same);
    p->difference = same ? DIFF_NONE : DIFF_CHANGED;
    return rc;
}

/* --- passes ----------------------------------------------------------------------------------- */

static int visit_saved(const struct comparison *c, const struct cut_row *row)
{
    return c->visit(c->ctx, &(struct name_pair){DIFF_MISSING, saved_name(row), .saved = row});
}

/* Returns 1 at the end of both sides. */
static int visit_next(struct comparison *c, struct side *live, struct side *saved, struct err *err)
{
    struct name_pair p = {0};
    int order, rc = peek(c, live, &p.live, err);

    if (rc == 0)
        rc = peek(c, saved, &p.saved, err);
    if (rc < 0 || (p.live == NULL && p.saved == NULL))
        return rc < 0 ? rc : 1;
    if (p.saved != NULL)
        p.name = saved_name(p.saved);
    order = p.live == NULL ? 1 : p.saved == NULL ? -1 : span_cmp(buf_span(&p.live->name), p.name);
    live->at += order <= 0;
    saved->at += order >= 0;
    if ((order <= 0 && cut_row_is_denied(p.live)) || (order >= 0 && cut_row_is_denied(p.saved)))
        return c->visit(
            c->ctx,
            &(struct name_pair){DIFF_DENIED, .name = order < 0 ? buf_span(&p.live->name) : p.name});
    if (order > 0)
        return visit_saved(c, p.saved);
    if (order == 0)
        rc = compare(c, &p, err);
    else if (key_is_soft_deleted(buf_span(&p.live->name), p.live->rec.rec.mode))
        return 0; /* its key is deleted already */
    else
        p = (struct name_pair){DIFF_EXTRA, buf_span(&p.live->name), .live = p.live};
    return rc < 0 ? rc : c->visit(c->ctx, &p);
}

int differences_visit(struct comparison *c, struct err *err)
{
    struct side live = {cluster_cut_list, live_name, c->prefix, .page.more = true};
    struct side saved = {cluster_cut_scan, saved_name, .page.more = true};
    const struct cut_row *first = NULL;
    struct buf prefix = {0};
    int rc;

    key_derive(&prefix, KEY_SNAPSHOT, c->number, c->prefix);
    saved.prefix = buf_span(&prefix);
    rc = prefix.err < 0 ? prefix.err : peek(c, &saved, &first, err);
    for (size_t i = 0; rc == 0 && first != NULL && i < c->above.n; i++)
        rc = visit_saved(c, &c->above.rows[i]);
    while (rc == 0)
        rc = visit_next(c, &live, &saved, err);
    cut_page_fini(&live.page);
    cut_page_fini(&saved.page);
    buf_fini(&prefix);
    return rc < 0 ? rc : 0;
}

/* A marker without file attributes has no rights to keep. */
static int add_above(struct comparison *c, struct span dir, struct err *err)
{
    struct cut_page page = {0};
    struct buf key = {0};
    int rc;

    key_derive(&key, KEY_SNAPSHOT, c->number, dir);
    rc = key.err < 0
             ? key.err
             : cluster_cut_scan(c->cluster, c->cut, &(struct cut_range){buf_span(&key), .limit = 1},
                                &page, err);
    if (rc == 0 && page.n > 0 && span_eq(buf_span(&page.rows[0].key), buf_span(&key)) &&
        page.rows[0].rec.rec.mode != 0 && (rc = counts(c, &page.rows[0], err)) == 1)
        rc = cut_page_add(&c->above, buf_span(&key), &page.rows[0].rec.rec) != NULL ? 0 : -ENOMEM;
    cut_page_fini(&page);
    buf_fini(&key);
    return rc;
}

int differences_find_above(struct comparison *c, struct err *err)
{
    int rc = 0;

    for (size_t len = 1; rc == 0 && len < c->prefix.len; len++) {
        struct span dir = span_of(c->prefix.data, len);
        bool missing = false;

        if (key_is_marker(dir))
            rc = marker_is_missing(c->cluster, dir, &missing, err);
        if (missing)
            rc = add_above(c, dir, err);
    }
    return rc;
}

void comparison_fini(struct comparison *c)
{
    link_table_fini(&c->saved_files);
    link_table_fini(&c->live_files);
    cut_page_fini(&c->above);
}
