/* restore_record.c - one key for each restore (docs/internals/formats.md). */
#include "ctl/base/restore_record.h"

#include <errno.h>
#include <inttypes.h>

#include "common/base/hash.h"
#include "common/base/minmax.h"
#include "common/proto/key_class.h"
#include "ctl/base/small_key.h"

#define VERSION 1U
#define TREE_LEN_MAX 1024U /* longer than any token's prefix */

int restore_record_decode(struct span bytes, struct restore_record *out)
{
    struct cursor c = cursor_of(bytes);

    if (cursor_u8(&c) != VERSION)
        return c.err != 0 ? c.err : -EPROTO;
    out->path = cursor_bytes16(&c);
    out->into = cursor_bytes16(&c);
    out->backup_id = cursor_bytes16(&c);
    out->location = cursor_bytes16(&c);
    out->host = cursor_bytes16(&c);
    out->started_us = cursor_u64(&c);
    return c.err;
}

void restore_record_encode(struct buf *out, const struct restore_record *r)
{
    buf_u8(out, VERSION);
    buf_bytes16(out, r->path);
    buf_bytes16(out, r->into);
    buf_bytes16(out, r->backup_id);
    buf_bytes16(out, r->location);
    buf_bytes16(out, r->host);
    buf_u64(out, r->started_us);
}

/* "team" and "team/" are the same restore. */
static int name_key(struct buf *out, const struct restore_record *r)
{
    struct span prefix = key_rules(KEY_RESTORE)->prefix, path = r->path;

    if (path.len > 1 && path.data[path.len - 1] == '/')
        path.len--;
    buf_add_span(out, prefix);
    buf_add_span(out, r->into);
    buf_add_span(out, path);
    out->len = min_u64(out->len, prefix.len + TREE_LEN_MAX);
    buf_addf(out, "%s%016" PRIx64, path.len > 0 || r->into.len > TREE_LEN_MAX ? "/" : "",
             hash_fmix64(hash_xxh3(r->into)) ^ hash_xxh3(path));
    return out->err;
}

static int read_at(struct cluster *cluster, struct span key, struct restore_record *out,
                   struct buf *storage, struct err *err)
{
    int rc = small_key_read(cluster, key, storage, err);

    if (rc == 0 && storage->len == 0)
        return -ENOENT;
    if (rc == 0 && (rc = restore_record_decode(buf_span(storage), out)) < 0)
        err_set(err, rc, "the record of a restore is damaged, or from a newer release");
    return rc;
}

int restore_record_read(struct cluster *cluster, struct restore_record *r, struct buf *storage,
                        struct err *err)
{
    struct buf key = {0};
    int rc = name_key(&key, r);

    if (rc == 0)
        rc = read_at(cluster, buf_span(&key), r, storage, err);
    buf_fini(&key);
    return rc;
}

static int change(struct cluster *cluster, const struct restore_record *r,
                  int (*apply)(struct cluster *, struct span, struct span, struct err *),
                  struct err *err)
{
    struct buf key = {0}, value = {0};
    int rc = name_key(&key, r);

    restore_record_encode(&value, r);
    if (rc == 0)
        rc = value.err < 0 ? value.err : apply(cluster, buf_span(&key), buf_span(&value), err);
    buf_fini(&key);
    buf_fini(&value);
    return rc;
}

int restore_record_write(struct cluster *cluster, const struct restore_record *r, struct err *err)
{
    return change(cluster, r, small_key_write, err);
}

int restore_record_delete(struct cluster *cluster, const struct restore_record *r, struct err *err)
{
    return change(cluster, r, small_key_delete, err);
}

/* Any token that writes can store nonsense here, which must not stop the backups of others. */
static int visit_key(struct cluster *cluster, struct span key, restore_record_fn *visit, void *ctx,
                     struct err *err)
{
    struct restore_record r;
    struct buf value = {0};
    int rc = small_key_read(cluster, key, &value, err);

    if (rc == 0 && restore_record_decode(buf_span(&value), &r) == 0)
        rc = visit(ctx, &r);
    buf_fini(&value);
    return rc;
}

int restore_records_visit(struct cluster *cluster, restore_record_fn *visit, void *ctx,
                          struct err *err)
{
    struct list_args args = {.prefix = key_rules(KEY_RESTORE)->prefix, .limit = LIST_LIMIT_DEFAULT};
    struct list_result page = {0};
    int rc;

    do {
        struct list_result last = page;
        struct cursor entries;
        struct entry e;

        args.start_after = buf_span(&last.next);
        rc = cluster_list(cluster, &args, NULL, &page);
        list_result_fini(&last);
        if (rc < 0)
            err_set(err, rc, "%s", page.why.msg);
        entries = cursor_of(buf_span(&page.entries));
        while (rc == 0 && entry_next(&entries, &e) > 0)
            rc = e.size <= INLINE_VALUE_MAX ? visit_key(cluster, e.key, visit, ctx, err) : 0;
    } while (rc == 0 && page.more);
    list_result_fini(&page);
    return rc;
}
