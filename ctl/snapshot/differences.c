/* differences.c - walks both sides in step, a page at a time. */
#include "ctl/snapshot/differences.h"

#include <assert.h>

#include "common/base/log.h"
#include "common/base/text.h"
#include "common/client/capture/copy.h"
#include "common/client/keys/expire.h"
#include "common/proto/key_class.h"
#include "common/proto/keypath.h"
#include "ctl/archive/member.h"
#include "ctl/write/key_writes.h"
#include "ctl/write/markers.h"
#include "ctl/base/output.h"

struct side {
    struct cut *cut;
    uint64_t number; /* of its snapshot; 0: it has live files */
    struct span prefix;
    size_t n_skipped; /* bytes at the start of its names, which the other side does not share */
    struct cut_page page;
    size_t at;
};

static struct side saved_side(const struct comparison *c, struct span prefix)
{
    return (struct side){c->saved_cut, c->number, prefix, c->from.len, .page.more = true};
}

/* The rows of a snapshot have only a key. */
static struct span name_of(const struct cut_row *row)
{
    return row->name.len > 0 ? buf_span(&row->name) : key_placed_as(buf_span(&row->key));
}

static struct span shared_name(const struct side *s, const struct cut_row *row)
{
    return text_from(name_of(row), s->n_skipped);
}

static int set_live_name(const struct comparison *c, struct span saved, struct buf *out,
                         struct err *err)
{
    buf_set(out, c->into);
    buf_add_span(out, text_from(saved, c->from.len));
    if (out->len > KEY_LEN_MAX)
        return err_set(err, -ENAMETOOLONG, "a key would be longer than %u bytes: %s", KEY_LEN_MAX,
                       log_quote(out->data, out->len));
    return out->err;
}

int differences_aim(struct comparison *c, struct err *err)
{
    assert(span_has_prefix(c->prefix, c->from));
    return set_live_name(c, c->prefix, &c->target, err);
}

static int turn_page(const struct comparison *c, struct side *s, struct err *err)
{
    struct cut_page previous = s->page;
    struct cut_range range = {s->prefix, buf_span(&previous.next), .limit = 0};
    struct buf derived = {0};
    int rc;

    s->page = (struct cut_page){0};
    s->at = 0;
    if (s->number == 0) {
        rc = cluster_cut_list(c->cluster, s->cut, &range, &s->page, err);
    } else {
        key_derive(&derived, KEY_SNAPSHOT, s->number, s->prefix);
        range.prefix = buf_span(&derived);
        rc = derived.err < 0 ? derived.err
                             : cluster_cut_scan(c->cluster, s->cut, &range, &s->page, err);
    }
    buf_fini(&derived);
    cut_page_fini(&previous);
    return rc;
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

/* The root's rights mean nothing in another directory. */
static bool is_selected(const struct comparison *c, const struct side *s, const struct cut_row *row)
{
    return selection_has(c->selection, shared_name(s, row)) &&
           !(c->into.len > 0 && member_is_root(name_of(row), &row->rec.rec));
}

/* Sets *out to the side's next row that counts, or NULL at its end. */
static int peek(const struct comparison *c, struct side *s, const struct cut_row **out,
                struct err *err)
{
    int rc = 0;

    for (*out = NULL; rc == 0; rc = turn_page(c, s, err)) {
        for (; s->at < s->page.n; s->at++) {
            const struct cut_row *row = &s->page.rows[s->at];

            rc = is_selected(c, s, row) ? counts(c, row, err) : 0;
            if (rc != 0)
                break;
        }
        if (rc == 1)
            *out = &s->page.rows[s->at];
        if (rc != 0 || !s->page.more)
            return rc < 0 ? rc : 0;
    }
    return err_wrap(err, rc, "cannot list the keys");
}

int differences_is_shadowed(const struct comparison *c, const struct cut_row *saved, bool *out,
                            struct err *err)
{
    const struct cut_row *first = NULL;
    struct buf dir = {0};
    struct side below;
    int rc;

    buf_add_span(&dir, name_of(saved));
    buf_u8(&dir, '/');
    below = saved_side(c, buf_span(&dir));
    rc = dir.err < 0 || dir.len > KEY_LEN_MAX ? dir.err : peek(c, &below, &first, err);
    *out = first != NULL;
    cut_page_fini(&below.page);
    buf_fini(&dir);
    return rc;
}

/* --- comparing -------------------------------------------------------------------------------- */

static int same_bytes(struct cluster *cluster, const struct name_pair *p, bool *out,
                      struct err *err)
{
    const struct cut_row *rows[] = {p->live, p->saved};
    struct read_result res[2] = {{0}};
    int rc = 0;

    for (unsigned i = 0; rc == 0 && i < 2; i++) {
        struct read_args args = saved_read_args(rows[i], INLINE_VALUE_MAX);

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

int differences_same_value(struct cluster *cluster, const struct name_pair *p, bool *out,
                           struct err *err)
{
    const struct record *live = &p->live->rec.rec, *saved = &p->saved->rec.rec;

    if (live->size <= INLINE_VALUE_MAX)
        return same_bytes(cluster, p, out, err);
    *out = record_is_tree(live) && block_ref_eq(live->root, saved->root);
    return 0;
}

/* The times of access and of change do not count. */
static bool same_attributes(const struct record *a, const struct record *b)
{
    return a->size == b->size && a->mode == b->mode && a->uid == b->uid && a->gid == b->gid &&
           a->mtime_ns == b->mtime_ns && span_eq(a->attrs, b->attrs) &&
           member_device(a) == member_device(b);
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
    bool same = same_attributes(live, saved) && live->expires_ns == differences_expiry(c, saved);
    int rc = 0;

    p->same_file = record_renumbered(live, c->number) == saved->rdev;
    if (same && live->size > 0 && !(c->number != 0 && copy_is_of(saved, live)))
        rc = differences_same_value(c->cluster, p, &same, err);
    if (rc == 0 && same)
        rc = match(c, p, &same);
    p->difference = same ? DIFF_NONE : DIFF_CHANGED;
    return rc;
}

/* --- passes ----------------------------------------------------------------------------------- */

static bool is_soft_deleted(const struct cut_row *row)
{
    return key_is_soft_deleted(name_of(row), row->rec.rec.mode);
}

static int visit_missing(struct comparison *c, const struct cut_row *row, struct err *err)
{
    int rc = set_live_name(c, name_of(row), &c->name, err);

    if (rc < 0)
        return rc;
    return c->visit(c->ctx, &(struct name_pair){DIFF_MISSING, buf_span(&c->name), .saved = row});
}

/* For a name that both sides have. */
static int classify(struct comparison *c, struct name_pair *p, struct err *err)
{
    int rc = compare(c, p, err);

    if (c->keeps_live && p->difference == DIFF_CHANGED)
        p->difference =
            is_soft_deleted(p->live) && !is_soft_deleted(p->saved) ? DIFF_MISSING : DIFF_KEPT;
    return rc;
}

/* Returns 1 at the end of both sides. */
static int visit_next(struct comparison *c, struct side *live, struct side *saved, struct err *err)
{
    struct name_pair p = {0};
    int order, rc = peek(c, live, &p.live, err);

    if (rc == 0)
        rc = peek(c, saved, &p.saved, err);
    if (rc < 0 || (p.saved == NULL && (p.live == NULL || c->keeps_live)))
        return rc < 0 ? rc : 1;
    order = p.live == NULL    ? 1
            : p.saved == NULL ? -1
                              : span_cmp(shared_name(live, p.live), shared_name(saved, p.saved));
    live->at += order <= 0;
    saved->at += order >= 0;
    c->n_saved += order >= 0;
    if (order < 0 && (c->keeps_live || is_soft_deleted(p.live)))
        return 0; /* it stays, or its key is deleted already */
    if (order > 0 && !cut_row_is_denied(p.saved))
        return visit_missing(c, p.saved, err);
    if (order > 0)
        rc = set_live_name(c, name_of(p.saved), &c->name, err);
    p.name = order > 0 ? buf_span(&c->name) : name_of(p.live);
    if ((order <= 0 && cut_row_is_denied(p.live)) || (order >= 0 && cut_row_is_denied(p.saved)))
        p = (struct name_pair){order == 0 && c->keeps_live ? DIFF_KEPT : DIFF_DENIED,
                               .name = p.name};
    else if (order == 0)
        rc = classify(c, &p, err);
    else
        p = (struct name_pair){DIFF_EXTRA, p.name, .live = p.live};
    return rc < 0 ? rc : c->visit(c->ctx, &p);
}

int differences_visit(struct comparison *c, struct err *err)
{
    struct side live = {c->cut, 0, buf_span(&c->target), c->into.len,
                        .page.more = !c->is_target_empty};
    struct side saved = saved_side(c, c->prefix);
    const struct cut_row *first = NULL;
    int rc = peek(c, &saved, &first, err);

    for (size_t i = 0; rc == 0 && first != NULL && i < c->above.n; i++)
        rc = visit_missing(c, &c->above.rows[i], err);
    while (rc == 0)
        rc = visit_next(c, &live, &saved, err);
    cut_page_fini(&live.page);
    cut_page_fini(&saved.page);
    return rc < 0 ? rc : 0;
}

/* A marker without file attributes has no rights to keep. */
static int add_saved_dir(struct comparison *c, struct span dir, struct cut_page *out,
                         struct err *err)
{
    struct cut_page page = {0};
    struct buf key = {0};
    int rc;

    key_derive(&key, KEY_SNAPSHOT, c->number, dir);
    rc = key.err < 0
             ? key.err
             : cluster_cut_scan(c->cluster, c->saved_cut,
                                &(struct cut_range){buf_span(&key), .limit = 1}, &page, err);
    if (rc == 0 && page.n > 0 && span_eq(buf_span(&page.rows[0].key), buf_span(&key)) &&
        page.rows[0].rec.rec.mode != 0 && (rc = counts(c, &page.rows[0], err)) == 1)
        rc = cut_page_add(out, buf_span(&key), &page.rows[0].rec.rec) != NULL ? 0 : -ENOMEM;
    cut_page_fini(&page);
    buf_fini(&key);
    return rc;
}

/* Skips one that is above the token's prefix. */
static int add_readable_dir(struct comparison *c, struct span dir, struct cut_page *out,
                            struct err *err)
{
    struct err why = {0};
    int rc = add_saved_dir(c, dir, out, &why);

    return rc < 0 && rc != -EACCES ? err_set(err, rc, "%s", why.msg) : 0;
}

static int find_root(struct comparison *c, struct err *err)
{
    int rc = add_readable_dir(c, span_str(ROOT_KEY), &c->root, err);

    if (c->root.n > 0 && !member_is_root(span_str(ROOT_KEY), &c->root.rows[0].rec.rec))
        cut_page_fini(&c->root);
    return rc;
}

int differences_find_above(struct comparison *c, struct err *err)
{
    int rc = c->into.len > 0 ? find_root(c, err) : 0;

    for (size_t len = 1; rc == 0 && len < c->prefix.len; len++) {
        struct span dir = span_of(c->prefix.data, len);
        bool missing = false;

        if (key_is_marker(dir) && (rc = set_live_name(c, dir, &c->name, err)) == 0)
            rc = marker_is_missing(c->cluster, buf_span(&c->name), &missing, err);
        if (missing)
            rc = add_saved_dir(c, dir, &c->above, err);
        else if (rc == 0 && key_is_marker(dir) && c->into.len > 0)
            rc = add_readable_dir(c, dir, &c->existing, err);
    }
    return rc;
}

void differences_close(struct comparison *c)
{
    if (c->saved_cut != c->cut)
        cluster_cut_close(c->cluster, c->saved_cut);
    cluster_cut_close(c->cluster, c->cut);
    c->cut = c->saved_cut = NULL;
}

void comparison_fini(struct comparison *c)
{
    differences_close(c);
    cut_page_fini(&c->root);
    link_table_fini(&c->saved_files);
    link_table_fini(&c->live_files);
    cut_page_fini(&c->above);
    cut_page_fini(&c->existing);
    buf_fini(&c->target);
    buf_fini(&c->name);
}
