/*
 * census.c - the nodes sum directories far faster than a listing can, so only the files beside
 * those are listed. They know nothing of owners, ages, and the sizes of linked files that are
 * stored beyond the directory. For those, all keys are listed.
 */
#include "ctl/usage/census.h"

#include <errno.h>
#include <jansson.h>
#include <string.h>

#include "common/base/log.h"
#include "common/cluster/cluster.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/key_class.h"
#include "ctl/usage/document.h"

struct census {
    struct cluster *cluster;
    struct breakdown *breakdown;
    struct id_map counted; /* the groups of linked files */
    uint64_t n_listed;
    struct err *err;
};

typedef int entry_fn(struct census *c, const struct entry *e);

/* With a limit, it lists only one page. */
static int list(struct census *c, struct list_args args, entry_fn *visit)
{
    bool lists_all = args.limit == 0;
    struct list_result page = {0};
    int rc;

    args.limit = lists_all ? LIST_LIMIT_DEFAULT : args.limit;
    args.may_pause = lists_all;
    args.as_keys = true;
    do {
        struct list_result last = page;
        struct cursor entries;
        struct entry e;

        args.start_after = buf_span(&last.next);
        rc = cluster_list(c->cluster, &args, NULL, &page);
        list_result_fini(&last);
        if (rc < 0)
            err_set(c->err, rc, "cannot list the keys: %s",
                    page.why.msg[0] != '\0' ? page.why.msg : strerror(-rc));
        entries = cursor_of(buf_span(&page.entries));
        while (rc == 0 && entry_next(&entries, &e) == 1)
            rc = visit(c, &e);
    } while (rc == 0 && lists_all && page.more);
    list_result_fini(&page);
    return rc;
}

/* The bytes of a linked file count at the first name for which this is called. */
static int measure(struct census *c, const struct entry *e, struct usage *out)
{
    bool is_counted = e->group != 0 && id_map_get(&c->counted, e->group) != 0;

    *out = (struct usage){is_counted ? 0 : (int64_t)(e->size - e->hole_len), 1};
    return e->group != 0 ? id_map_set(&c->counted, e->group, 1) : 0;
}

static int note_listed(struct census *c, const struct entry *e)
{
    (void)e;
    c->n_listed++;
    return 0;
}

static int add_key(struct census *c, const struct entry *e)
{
    struct record rec = {.mode = e->mode, .uid = e->uid, .mtime_ns = e->mtime_ns};
    struct usage used;
    int rc = measure(c, e, &used);

    c->n_listed++;
    return rc < 0 ? rc : breakdown_add(c->breakdown, e->key, &rec, used);
}

static int add_named_key(struct census *c, const struct entry *e)
{
    return span_eq(e->key, buf_span(&c->breakdown->prefix)) ? add_key(c, e) : 0;
}

/* The nodes count the bytes of a linked file in the directory of its home. */
static int add_file_row(struct census *c, const struct entry *e)
{
    struct usage used = {.keys = 1};
    int rc = 0;

    if (e->prefix_len > 0 || key_is_marker(e->key))
        return 0;
    if (e->home.len == 0 || span_eq(key_parent(key_placed_as(e->home)), key_parent(e->key)))
        rc = measure(c, e, &used);
    return rc < 0 ? rc : breakdown_add_file(c->breakdown, e->key, used);
}

/* --- the nodes' sums --- */

static int fetch_sums(struct ctl *ctl, const struct breakdown *b, json_t **out, struct err *err)
{
    struct buf target = {0};
    int rc;

    buf_addf(&target, "/usage?depth=%u&limit=%u&prefix=", b->depth, b->limit);
    for (size_t i = 0; i < b->prefix.len; i++)
        buf_addf(&target, "%%%02X", b->prefix.data[i]);
    buf_u8(&target, 0);
    rc = target.err < 0 ? target.err : document_fetch(ctl, (char *)target.data, out, err);
    buf_fini(&target);
    return rc;
}

static struct usage usage_in(const json_t *object)
{
    return (struct usage){document_number(object, "bytes"), document_number(object, "keys")};
}

static int add_sums(struct breakdown *b, const json_t *document)
{
    const json_t *directories = json_object_get(document, "directories");
    struct buf prefix = {0};
    int rc = 0;

    b->total = usage_in(document);
    b->directories.more = json_is_true(json_object_get(document, "more"));
    for (size_t i = 0; rc == 0 && i < json_array_size(directories); i++) {
        const json_t *directory = json_array_get(directories, i);

        buf_clear(&prefix);
        document_prefix(directory, &prefix);
        rc = prefix.err < 0 ? prefix.err
                            : breakdown_add_directory(b, buf_span(&prefix), usage_in(directory));
    }
    buf_fini(&prefix);
    return rc;
}

static int list_files(struct census *c, struct span dir)
{
    return list(c, (struct list_args){.prefix = dir, .delimiter = true}, add_file_row);
}

static int add_sums_and_files(struct census *c, const json_t *sums)
{
    struct breakdown *b = c->breakdown;
    struct span prefix = buf_span(&b->prefix);
    int rc = add_sums(b, sums);

    /* The sums may lag behind a quorum. Beyond the listed keys, they include uploads. */
    if (rc == 0)
        rc = list(c, (struct list_args){.prefix = prefix, .limit = 1}, note_listed);
    c->n_listed += !usage_is_zero(b->total);
    if (rc == 0)
        rc = list_files(c, prefix);
    for (size_t i = 0; rc == 0 && i < b->directories.n; i++)
        if (breakdown_level(b, buf_span(&b->directories.rows[i].name)) < b->depth)
            rc = list_files(c, buf_span(&b->directories.rows[i].name));
    return rc;
}

/* Only a node knows it. */
int census_token_prefix(struct ctl *ctl, struct buf *out, struct err *err)
{
    struct census c = {ctl->cluster, .err = err};
    json_t *document = NULL;
    int rc = list(&c, (struct list_args){.limit = 1}, note_listed);

    if (rc != -EACCES)
        return rc;
    *err = (struct err){0};
    rc = fetch_sums(ctl, &(struct breakdown){.depth = 1, .limit = 1}, &document, err);
    document_prefix(document, out);
    json_decref(document);
    return rc < 0 ? rc : out->err;
}

/* A token for the directory "a/" cannot see the key "a". */
static int add_single_file(struct census *c)
{
    struct buf *key = &c->breakdown->prefix;
    int rc;

    key->len--;
    rc = list(c, (struct list_args){.prefix = buf_span(key), .limit = 1}, add_named_key);
    return rc == -EACCES ? 0 : rc;
}

static int add_directory(struct ctl *ctl, struct census *c)
{
    const struct breakdown *b = c->breakdown;
    json_t *sums = NULL;
    int rc = b->by_owner || b->before_ns != INT64_MAX ? 0 : fetch_sums(ctl, b, &sums, c->err);

    if (rc == 0 && sums != NULL && document_number(sums, "outside_links") == 0)
        rc = add_sums_and_files(c, sums);
    else if (rc == 0)
        rc = list(c, (struct list_args){.prefix = buf_span(&b->prefix)}, add_key);
    json_decref(sums);
    return rc;
}

int census_take(struct ctl *ctl, struct breakdown *b, bool may_be_file, struct err *err)
{
    struct census c = {ctl->cluster, b, .err = err};
    bool is_top = b->prefix.len == 0;
    int rc = is_top ? census_token_prefix(ctl, &b->prefix, err) : 0;

    if (rc == 0)
        rc = add_directory(ctl, &c);
    if (rc == 0 && c.n_listed == 0 && !is_top && may_be_file)
        rc = add_single_file(&c);
    if (rc == 0 && c.n_listed == 0 && !is_top)
        rc = err_set(err, -ENOENT, "there is no %s %s; name it from the cluster's root",
                     may_be_file ? "file or directory" : "directory",
                     log_quote(b->prefix.data, b->prefix.len));
    breakdown_finish(b);
    id_map_fini(&c.counted);
    return rc;
}
