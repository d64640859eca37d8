/*
 * past.c - merges a thorough scan with the listing of the cut. The scan is not part of the cut,
 * and may be newer. So a name on which the two differ is read again.
 */
#include "ctl/undo/past.h"

#include <errno.h>

#include "common/base/minmax.h"
#include "common/client/register/expiry.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/rename_note.h"
#include "ctl/backup/selection.h"
#include "ctl/base/output.h"
#include "ctl/write/at_rest.h"

int row_set(struct cut_row *row, struct span key, const struct record *rec)
{
    return record_replace(&row->rec, rec) < 0 ? -ENOMEM : buf_set(&row->key, key);
}

void row_fini(struct cut_row *row)
{
    buf_fini(&row->name);
    buf_fini(&row->key);
    record_copy_fini(&row->rec);
    *row = (struct cut_row){0};
}

bool past_has_name(const struct past *h, struct span name)
{
    return selection_has((struct key_selection){h->path, .is_path = h->path.len > 0}, name);
}

static bool is_present(const struct past *h, const struct record *rec)
{
    return record_is_live(rec) && !expiry_is_due(rec->expires_ns, cluster_now(h->cluster));
}

int past_read(struct past *h, struct span name, uint64_t file, struct cut_row *out)
{
    struct read_result res = {0};
    const struct record *rec = &res.rec.rec;
    int rc = cluster_read(h->cluster, &(struct read_args){.key = name, .file = file}, NULL, &res);

    if (rc == 0) {
        bool is_found = is_present(h, rec) && (file == 0 || record_file_id(rec) == file);
        struct span end = res.moved_to.len > 0 ? buf_span(&res.moved_to) : name;

        rc = row_set(out, is_found ? read_result_key(&res, name) : end,
                     is_found ? rec : &(struct record){0});
    } else {
        *h->err = res.why;
    }
    read_result_fini(&res);
    return output_blame_key(h->err, rc, key_placed_as(name));
}

/* --- scans --- */

int past_scan(struct past *h, const struct trash_query *q, removal_fn *visit, void *ctx)
{
    struct trash_scan *s = trash_scan_new(q);
    const struct trash_reach *reach;
    struct trash_event e;
    int rc;

    if (s == NULL)
        return -ENOMEM;
    reach = trash_scan_reach(s);
    do {
        rc = cluster_next_removal(h->cluster, s, NULL, &e, h->err);
        h->reach.begins_us = max_u64(h->reach.begins_us, reach->begins_us);
        h->reach.hides_homes |= reach->hides_homes;
        h->reach.room = rc >= 0 ? reach->room : h->reach.room;
    } while (rc == 1 && (rc = visit(ctx, &e)) == 0);
    h->reach.n_damaged += reach->n_damaged;
    if (reach->absent.len > h->reach.absent.len)
        (void)buf_set(&h->reach.absent, buf_span(&reach->absent));
    trash_scan_free(s);
    return rc;
}

int past_of_home(struct past *h, struct span name, uint64_t group, removal_fn *visit, void *ctx)
{
    const struct trash_query q = {name, .extent = TRASH_OF_NAME, .is_thorough = true,
                                  .group = group};

    return past_scan(h, &q, visit, ctx);
}

int past_of_name(struct past *h, struct span name, removal_fn *visit, void *ctx)
{
    return past_of_home(h, name, 0, visit, ctx);
}

/* --- one name --- */

struct walk {
    struct past *h;
    const struct past_visitor *v;
    struct span prefix;
    struct cut_page page;
    size_t at;
    struct id_map followed; /* groups */

    struct buf name; /* whose removals are being visited; empty: none */
    const struct cut_row *live;
    struct cut_row read; /* which `live` may point to */
    bool is_overwritten; /* the home of `live` */
};

static int visit_overwrite(void *walk, const struct trash_event *e)
{
    struct walk *w = walk;
    bool has_record = e->entry != NULL && e->entry->has_record;
    bool is_of_file = has_record ? e->entry->rec.rdev == w->live->rec.rec.rdev
                                 : e->group == 0 || e->group == w->live->rec.rec.links.group;

    if (e->group == 0 && past_has_name(w->h, e->name)) /* the walk itself has it */
        return 0;
    if (!is_of_file || (e->removal.kind != REMOVAL_OVERWRITTEN && e->removal.kind != REMOVAL_NONE))
        return 0;
    w->is_overwritten = true;
    return w->v->on_removal(w->v->ctx, buf_span(&w->name), e);
}

static int follow_link(struct walk *w)
{
    uint64_t group = w->live->rec.rec.links.group;
    struct span home = key_placed_as(buf_span(&w->live->key));
    bool is_hidden = w->h->reach.hides_homes && key_is_internal(buf_span(&w->live->key));
    int rc;

    if (group == 0 || cut_row_is_denied(w->live) || (past_has_name(w->h, home) && !is_hidden) ||
        id_map_get(&w->followed, group) != 0 || id_map_get(&w->h->untouched, group) != 0)
        return 0;
    w->is_overwritten = false;
    rc = past_of_home(w->h, home, group, visit_overwrite, w);
    return rc < 0 ? rc : id_map_set(w->is_overwritten ? &w->followed : &w->h->untouched, group, 1);
}

static int end_name(struct walk *w)
{
    struct span name = buf_span(&w->name);
    int rc = 0;

    if (name.len == 0)
        return 0;
    if (w->live != NULL && (w->v->follows_links || name.len == w->h->path.len))
        rc = follow_link(w);
    if (rc == 0 && w->v->on_name != NULL)
        rc = w->v->on_name(w->v->ctx, name, w->live);
    buf_clear(&w->name);
    return rc;
}

/* A name whose file is beyond the token's prefix gets a row like that of a cut. */
static int read_live(struct walk *w)
{
    int rc = past_read(w->h, buf_span(&w->name), 0, &w->read);

    if (rc == -EACCES) {
        *w->h->err = (struct err){0};
        rc = row_set(&w->read, buf_span(&w->name),
                     &(struct record){.version.counter = 1, .links.role = LINK_ALIAS});
    }
    w->live = record_is_live(&w->read.rec.rec) ? &w->read : NULL;
    return rc;
}

/* --- the merge --- */

/* Sets *out to the next row of the cut; NULL at its end. */
static int peek(struct walk *w, const struct cut_row **out)
{
    int rc = 0;

    while (rc == 0 && w->at == w->page.n && w->page.more) {
        struct cut_page previous = w->page;
        const struct cut_range range = {w->prefix, buf_span(&previous.next), .lists_damaged = true};

        w->page = (struct cut_page){0};
        w->at = 0;
        rc = cluster_cut_list(w->h->cluster, w->h->cut, &range, &w->page, w->h->err);
        cut_page_fini(&previous);
    }
    *out = w->at < w->page.n ? &w->page.rows[w->at] : NULL;
    return rc < 0 ? err_wrap(w->h->err, rc, "cannot list the keys") : 0;
}

/* Ends the live names before `name`, and begins that. An empty one is the end. */
static int advance(struct walk *w, struct span name)
{
    const struct cut_row *row = NULL;
    int rc = end_name(w);

    while (rc == 0 && (rc = peek(w, &row)) == 0 && row != NULL) {
        int order = name.len > 0 ? span_cmp(buf_span(&row->name), name) : -1;

        if (order > 0)
            break;
        w->at++;
        w->live = is_present(w->h, &row->rec.rec) ? row : NULL;
        rc = buf_set(&w->name, buf_span(&row->name));
        if (order == 0)
            return rc;
        if (rc == 0)
            rc = end_name(w);
    }
    w->live = NULL;
    return rc < 0 ? rc : buf_set(&w->name, name);
}

static bool is_as_listed(const struct record *now, const struct cut_row *live)
{
    if (live == NULL)
        return !record_is_live(now);
    return record_is_alias(now) ? now->rdev == live->rec.rec.rdev
                                : record_same_write(now, &live->rec.rec);
}

static int visit_removal(void *walk, const struct trash_event *e)
{
    struct walk *w = walk;
    int rc = 0;

    if (!span_eq(e->name, buf_span(&w->name))) {
        rc = advance(w, e->name);
        if (rc == 0 && w->v->on_name != NULL && e->group == 0 && !is_as_listed(e->now, w->live))
            rc = read_live(w);
    }
    return rc < 0 ? rc : w->v->on_removal(w->v->ctx, e->name, e);
}

static int walk_file(struct walk *w)
{
    int rc = buf_set(&w->name, w->h->path);

    if (rc == 0)
        rc = read_live(w);
    if (rc == 0)
        rc = past_of_name(w->h, w->h->path, visit_removal, w);
    return rc < 0 ? rc : end_name(w);
}

static int walk_directory(struct walk *w, struct span dir)
{
    int rc;

    w->prefix = dir;
    w->page.more = w->v->on_name != NULL || w->v->follows_links;
    rc = past_scan(w->h, &(struct trash_query){dir, .is_thorough = true}, visit_removal, w);
    return rc < 0 ? rc : advance(w, (struct span){0});
}

int past_walk(struct past *h, const struct past_visitor *v)
{
    bool may_be_file = h->path.len > 0 && !key_is_marker(h->path);
    struct walk w = {.h = h, .v = v};
    struct buf dir = {0};
    int rc = may_be_file ? walk_file(&w) : 0;

    buf_add_span(&dir, h->path);
    if (may_be_file)
        buf_u8(&dir, '/');
    if (rc == 0 && dir.len <= KEY_LEN_MAX)
        rc = dir.err < 0 ? dir.err : walk_directory(&w, buf_span(&dir));
    buf_fini(&dir);
    buf_fini(&w.name);
    row_fini(&w.read);
    id_map_fini(&w.followed);
    cut_page_fini(&w.page);
    return rc;
}

int past_open(struct past *h)
{
    return h->cut == NULL ? at_rest_open_cut(h->cluster, h->path, &h->cut, h->err) : 0;
}

void past_close(struct past *h)
{
    cluster_cut_close(h->cluster, h->cut);
    h->cut = NULL;
}

void past_fini(struct past *h)
{
    past_close(h);
    buf_fini(&h->reach.absent);
    id_map_fini(&h->untouched);
}
