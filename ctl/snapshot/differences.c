/* differences.c - walks both sides in step, a page at a time. */
#include "ctl/snapshot/differences.h"

#include "common/client/capture/copy.h"
#include "common/client/keys/expire.h"
#include "common/proto/key_class.h"
#include "ctl/archive/member.h"
#include "ctl/base/output.h"

struct side {
    int (*list)(struct cluster *c, struct cut *cut, const struct cut_range *range,
                struct cut_page *out, struct err *why);
    struct span prefix;
    struct cut_page page;
    size_t at;
};

/* A snapshot keeps a key beyond its expiry, but restoring that would only have it deleted again. */
static bool counts(const struct comparison_args *args, const struct record *rec)
{
    return record_is_live(rec) && !expiry_is_due(rec->expires_ns, cluster_now(args->cluster));
}

/* Sets *out to the side's next live row, or NULL at its end. */
static int peek(const struct comparison_args *args, struct side *s, const struct cut_row **out,
                struct err *err)
{
    int rc = 0;

    for (*out = NULL; rc == 0;) {
        struct cut_page previous = s->page;

        while (s->at < s->page.n && !counts(args, &s->page.rows[s->at].rec.rec))
            s->at++;
        if (s->at < s->page.n)
            *out = &s->page.rows[s->at];
        if (*out != NULL || !s->page.more)
            return 0;
        s->page = (struct cut_page){0};
        s->at = 0;
        rc = s->list(args->cluster, args->cut,
                     &(struct cut_range){s->prefix, buf_span(&previous.next), 0}, &s->page, err);
        cut_page_fini(&previous);
    }
    return err_wrap(err, rc, "cannot list the keys");
}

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

static int compare(const struct comparison_args *args, struct name_pair *p, struct err *err)
{
    const struct record *live = &p->live->rec.rec, *saved = &p->saved->rec.rec;
    bool same = same_attributes(live, saved);
    int rc = 0;

    p->same_file = copy_rdev(live, args->number) == saved->rdev;
    same &= p->same_file || (saved->links.group == 0 && live->links.group == 0);
    if (same && live->size > 0 && !copy_is_of(saved, live)) {
        if (live->size <= INLINE_VALUE_MAX)
            rc = same_bytes(args->cluster, p, &same, err);
        else
            same = record_is_tree(live) && block_ref_eq(live->root, saved->root);
    }
    p->difference = same ? DIFF_NONE : DIFF_CHANGED;
    return rc;
}

/* Returns 1 at the end of both sides. */
static int visit_next(const struct comparison_args *args, struct side *live, struct side *saved,
                      struct err *err)
{
    struct name_pair p = {0};
    int order, rc = peek(args, live, &p.live, err);

    if (rc == 0)
        rc = peek(args, saved, &p.saved, err);
    if (rc < 0 || (p.live == NULL && p.saved == NULL))
        return rc < 0 ? rc : 1;
    if (p.saved != NULL)
        p.name = key_placed_as(buf_span(&p.saved->key));
    order = p.live == NULL ? 1 : p.saved == NULL ? -1 : span_cmp(buf_span(&p.live->name), p.name);
    live->at += order <= 0;
    saved->at += order >= 0;
    if (order < 0)
        p = (struct name_pair){DIFF_EXTRA, buf_span(&p.live->name), .live = p.live};
    else if (order > 0)
        p = (struct name_pair){DIFF_MISSING, p.name, .saved = p.saved};
    else
        rc = compare(args, &p, err);
    return rc < 0 ? rc : args->visit(args->ctx, &p);
}

int differences_visit(const struct comparison_args *args, struct err *err)
{
    struct side live = {cluster_cut_list, args->prefix, .page.more = true};
    struct side saved = {cluster_cut_scan, .page.more = true};
    struct buf prefix = {0};
    int rc;

    key_derive(&prefix, KEY_SNAPSHOT, args->number, args->prefix);
    saved.prefix = buf_span(&prefix);
    for (rc = prefix.err; rc == 0;)
        rc = visit_next(args, &live, &saved, err);
    cut_page_fini(&live.page);
    cut_page_fini(&saved.page);
    buf_fini(&prefix);
    return rc < 0 ? rc : 0;
}
