/*
 * walk.c - pages, delimiters and integrity attributes of a listing.
 *
 * The nodes group keys only at '/'. For any other delimiter the keys are listed and grouped here.
 */
#include "node/s3/core/walk.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/minmax.h"
#include "common/base/text.h"
#include "common/proto/key_class.h"
#include "node/s3/core/each.h"

struct span walk_key(const struct walk *w, size_t i)
{
    return span_of(w->names.data + w->items[i].name_at, w->items[i].name_len);
}

struct span walk_name(const struct walk *w, size_t i)
{
    return text_from(walk_key(w, i), w->opts.base.len);
}

void walk_free(struct walk *w)
{
    if (w == NULL)
        return;
    buf_fini(&w->prefix);
    buf_fini(&w->position);
    buf_fini(&w->last);
    buf_fini(&w->names);
    buf_fini(&w->list);
    free(w);
}

/* --- integrity attributes --------------------------------------------------------------------- */

static void key_if_needed(struct s3_request *rq, size_t i, struct buf *out)
{
    if (rq->walk->items[i].needs_read)
        buf_add_span(out, walk_key(rq->walk, i));
}

/* The record may be newer than the entry, so all of the item comes from it. */
static int take_record(struct s3_request *rq, size_t i, struct read_result *res)
{
    struct walk_item *item = &rq->walk->items[i];
    const struct record *rec = &res->rec.rec;

    if (res->err < 0) /* a corrupt key or a foreign hard link is listed all the same */
        return read_error_is_of_value(res->err) || res->err == -EACCES ? 0 : res->err;
    if (!record_is_live(rec))
        item->kind = ITEM_DELETED_SINCE;
    item->size = rec->size;
    item->mtime_ns = rec->mtime_ns;
    (void)integrity_of_record(rec, &item->integrity);
    integrity_etag(&item->integrity, rec, item->etag);
    return 0;
}

/* --- pages ------------------------------------------------------------------------------------ */

static bool nodes_group(const struct walk *w)
{
    return span_eq(w->opts.delimiter, span_str("/"));
}

/* Returns the length of the common prefix that stands for the entry, or 0. */
static size_t group_len(const struct walk *w, const struct entry *e)
{
    struct span delimiter = w->opts.delimiter;
    size_t end = e->key.len - w->opts.suffix_len;
    const uint8_t *at;

    if (delimiter.len == 0 || nodes_group(w) || end < w->prefix.len)
        return e->prefix_len;
    at = memmem(e->key.data + w->prefix.len, end - w->prefix.len, delimiter.data, delimiter.len);
    return at != NULL ? (size_t)(at - e->key.data) + delimiter.len : 0;
}

/* An entry identifies no value if its attribute is too long. */
static bool needs_read(const struct entry *e)
{
    return !e->has_value_id && (e->size > 0 || !e->no_xattrs) && !(e->flags & ENTRY_DAMAGED);
}

static void add_entry(struct s3_request *rq, const struct entry *e)
{
    struct walk *w = rq->walk;
    size_t grouped = group_len(w, e);
    struct span name = span_of(e->key.data, grouped > 0 ? grouped : e->key.len);
    struct walk_item item = {
        .kind = grouped > 0 ? ITEM_PREFIX : ITEM_KEY,
        .name_at = w->names.len,
        .name_len = name.len,
        .needs_read = grouped == 0 && needs_read(e),
        .size = e->size,
        .mtime_ns = e->mtime_ns,
    };

    if (span_cmp(name, buf_span(&w->last)) <= 0 ||
        (w->opts.keeps != NULL && !w->opts.keeps(rq, e, name)))
        return;
    w->truncated = w->n == w->opts.limit || w->names.len > LIST_LEN_MAX;
    if (w->truncated)
        return;
    integrity_of_entry(e, &item.integrity, item.etag); /* unless it is read */
    buf_add(&w->list, &item, sizeof(item));
    buf_add_span(&w->names, name);
    buf_set(&w->last, name);
    w->items = (struct walk_item *)(void *)w->list.data;
    w->n++;
}

static void list_more(struct s3_request *rq);

static void take_page(struct s3_request *rq)
{
    static const struct each_ops integrity = {.key = key_if_needed, .on_read = take_record};
    struct cursor c = cursor_of(buf_span(&rq->listed.entries));
    struct walk *w = rq->walk;
    struct entry e;

    while (!w->truncated && entry_next(&c, &e) == 1)
        add_entry(rq, &e);
    buf_set(&w->position, buf_span(&rq->listed.next));
    if (w->list.err < 0 || w->names.err < 0 || w->last.err < 0 || w->position.err < 0)
        s3_fail_errno(rq, -ENOMEM, NULL);
    else if (!w->truncated && rq->listed.more)
        list_more(rq);
    else if (w->opts.reads_integrity)
        s3_each(rq, &integrity, w->n, w->then);
    else
        w->then(rq);
}

static void list_more(struct s3_request *rq)
{
    const struct walk *w = rq->walk;
    bool drops_some = w->opts.keeps != NULL || (w->opts.delimiter.len > 0 && !nodes_group(w));
    uint64_t limit = max_u64(w->opts.limit - w->n + 1, drops_some ? LIST_LIMIT_DEFAULT : 0);
    const struct list_args args = {
        .prefix = buf_span(&w->prefix),
        .start_after = buf_span(&w->position),
        .delimiter = nodes_group(w),
        .identifies_values = w->opts.reads_integrity,
        .limit = (uint32_t)min_u64(limit, LIST_LIMIT_MAX),
    };

    s3_list(rq, &args, take_page);
}

void walk_start(struct s3_request *rq, const struct walk_opts *opts, s3_step *then)
{
    size_t len_max = key_is_internal(opts->base) ? STORED_KEY_LEN_MAX : KEY_LEN_MAX;
    struct walk *w = calloc(1, sizeof(*w));

    if (w == NULL) {
        s3_fail_errno(rq, -ENOMEM, NULL);
        return;
    }
    rq->walk = w;
    *w = (struct walk){.opts = *opts, .then = then};
    buf_add_span(&w->prefix, opts->base);
    buf_add_span(&w->prefix, opts->prefix);
    buf_add_span(&w->last, opts->base);
    buf_add_span(&w->last, opts->after);
    buf_add(&w->position, w->last.data, min_u64(w->last.len, len_max));
    if (w->prefix.err < 0 || w->last.err < 0 || w->position.err < 0)
        s3_fail_errno(rq, -ENOMEM, NULL);
    else if (opts->limit == 0 || w->prefix.len > len_max)
        then(rq);
    else
        list_more(rq);
}
