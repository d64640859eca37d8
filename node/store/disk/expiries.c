/* expiries.c - the database rows of the index of expiries. */
#include "node/store/disk/expiries.h"

#include <errno.h>

#include "node/store/disk/block_rows.h"
#include "node/store/disk/store_disk.h"
#include "node/store/expiry_row.h"

static struct buf name_of(int64_t expires_ns, struct span key)
{
    struct buf name = {0};

    buf_u8(&name, ROW_EXPIRY);
    expiry_row_add(&name, expires_ns, key);
    return name;
}

static struct buf name_of_row(struct span row)
{
    struct buf name = {0};

    buf_u8(&name, ROW_EXPIRY);
    buf_add_span(&name, row);
    return name;
}

int expiries_change(struct rocks_batch *batch, struct span key, int64_t from_ns, int64_t to_ns)
{
    struct buf old, new;
    int err;

    if (from_ns == to_ns)
        return 0;
    old = name_of(from_ns, key);
    new = name_of(to_ns, key);
    err = old.err < 0 ? old.err : new.err;
    if (err == 0 && from_ns != 0)
        rocks_batch_delete(batch, ROCKS_STATE, buf_span(&old));
    if (err == 0 && to_ns != 0)
        rocks_batch_put(batch, ROCKS_STATE, buf_span(&new), span_str(""), (struct span){0});
    buf_fini(&old);
    buf_fini(&new);
    return err;
}

static int list_rows(struct rocks_iter *it, struct span after, unsigned cap, struct buf *out)
{
    unsigned n = 0;
    int err;

    for (rocks_iter_seek(it, after); rocks_iter_valid(it); rocks_iter_next(it)) {
        struct span name = rocks_iter_key(it);

        if (span_eq(name, after))
            continue;
        buf_bytes16(out, span_of(name.data + 1, name.len - 1));
        if (++n == cap)
            break;
    }
    err = out->err < 0 ? out->err : rocks_iter_err(it);
    return err < 0 ? err : (int)n;
}

int disk_expiries_list(struct store *base, struct span after, struct span before, unsigned cap,
                       struct buf *out)
{
    struct buf from = name_of_row(after), end = name_of_row(before);
    struct rocks_iter *it = NULL;
    int n;

    if (from.err == 0 && end.err == 0)
        it = rocks_iter_below(disk_of(base)->rocks, ROCKS_STATE, buf_span(&end));
    n = it != NULL ? list_rows(it, buf_span(&from), cap, out) : -ENOMEM;
    rocks_iter_free(it);
    buf_fini(&from);
    buf_fini(&end);
    return n;
}

static int delete_row(struct disk *s, struct span name)
{
    struct rocks_batch *batch = rocks_batch_new(s->rocks);
    int err;

    if (batch == NULL)
        return -ENOMEM;
    rocks_batch_delete(batch, ROCKS_STATE, name);
    err = disk_write(s, batch);
    rocks_batch_free(batch);
    return err;
}

/* Most stale rows have gone with their record since they were listed, and need no sync. */
int disk_expiries_drop(struct store *base, struct span row)
{
    struct disk *s = disk_of(base);
    struct buf name = name_of_row(row);
    struct rocks_slice found = ROCKS_SLICE_NONE;
    int err = name.err < 0 ? name.err : rocks_get(s->rocks, ROCKS_STATE, buf_span(&name), &found);

    if (err == 0 && found.bytes.data != NULL)
        err = delete_row(s, buf_span(&name));
    rocks_slice_fini(&found);
    buf_fini(&name);
    return err;
}
