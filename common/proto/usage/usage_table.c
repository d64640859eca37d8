/* usage_table.c - sorted prefixes that nest, and their encoding. */
#include "common/proto/usage/usage_table.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/hash.h"
#include "common/base/minmax.h"

#define VERSION 1U
#define USED_MAX (INT64_C(1) << 60) /* sums of a few cannot overflow */
#define SYNC_US 500000U
#define SYNC_US_PER_NODE UINT64_C(15000) /* each node may ask nearly all others */

static void row_fini(struct usage_row *row)
{
    free((void *)(uintptr_t)row->prefix.data);
}

void usage_table_fini(struct usage_table *t)
{
    for (size_t i = 0; i < t->n; i++)
        row_fini(&t->rows[i]);
    free(t->rows);
    *t = (struct usage_table){0};
}

static bool make_room(struct usage_table *t)
{
    size_t cap = 2 * t->cap + 8;
    struct usage_row *rows;

    if (t->n < t->cap)
        return true;
    rows = reallocarray(t->rows, cap, sizeof(*rows));
    if (rows == NULL)
        return false;
    t->rows = rows;
    t->cap = cap;
    return true;
}

void usage_table_add(struct usage_table *t, struct usage_row row)
{
    uint8_t *copy = make_room(t) ? malloc(row.prefix.len + 1) : NULL;

    if (copy == NULL) {
        t->err = -ENOMEM;
        return;
    }
    if (row.prefix.len > 0)
        memcpy(copy, row.prefix.data, row.prefix.len);
    t->rows[t->n++] = (struct usage_row){span_of(copy, row.prefix.len), row.used, row.limit, NULL};
}

/* last: the last row that does not sort above the key. Each prefix of the key is one of it too. */
static struct usage_row *enclosing(struct usage_row *last, struct span key)
{
    while (last != NULL && !span_has_prefix(key, last->prefix))
        last = last->outer;
    return last;
}

static void link_rows(struct usage_table *t)
{
    for (size_t i = 0; i < t->n; i++)
        t->rows[i].outer = i > 0 ? enclosing(&t->rows[i - 1], t->rows[i].prefix) : NULL;
}

static int by_prefix(const void *a, const void *b)
{
    return span_cmp(((const struct usage_row *)a)->prefix, ((const struct usage_row *)b)->prefix);
}

void usage_table_sort(struct usage_table *t)
{
    size_t last = 0;

    if (t->n == 0)
        return;
    qsort(t->rows, t->n, sizeof(*t->rows), by_prefix);
    for (size_t i = 1; i < t->n; i++) {
        if (span_eq(t->rows[i].prefix, t->rows[last].prefix)) {
            t->rows[last].used = usage_plus(t->rows[last].used, t->rows[i].used);
            row_fini(&t->rows[i]);
        } else {
            t->rows[++last] = t->rows[i];
        }
    }
    t->n = last + 1;
    link_rows(t);
}

struct usage_row *usage_table_innermost(const struct usage_table *t, struct span key)
{
    size_t low = 0, high = t->n;

    while (low < high) {
        size_t mid = low + (high - low) / 2;

        if (span_cmp(t->rows[mid].prefix, key) <= 0)
            low = mid + 1;
        else
            high = mid;
    }
    return low > 0 ? enclosing(&t->rows[low - 1], key) : NULL;
}

struct usage_row *usage_table_find(const struct usage_table *t, struct span prefix)
{
    struct usage_row *row = usage_table_innermost(t, prefix);

    return row != NULL && row->prefix.len == prefix.len ? row : NULL;
}

void usage_table_remove(struct usage_table *t, struct usage_row *row)
{
    row_fini(row);
    t->n--;
    memmove(row, row + 1, (size_t)(t->rows + t->n - row) * sizeof(*row));
    link_rows(t);
}

/* --- encoding --------------------------------------------------------------------------------- */

static void add_usage(struct buf *out, struct usage u)
{
    buf_u64(out, u.bytes > 0 ? (uint64_t)u.bytes : 0);
    buf_u64(out, u.keys > 0 ? (uint64_t)u.keys : 0);
}

static struct usage get_usage(struct cursor *c, uint64_t max)
{
    uint64_t bytes = cursor_u64(c), keys = cursor_u64(c);

    if (bytes <= max && keys <= max)
        return (struct usage){(int64_t)bytes, (int64_t)keys};
    c->err = -EBADMSG;
    return (struct usage){0};
}

void usage_table_encode(struct buf *out, const struct usage_table *t)
{
    size_t start = out->len;

    buf_u8(out, VERSION);
    buf_u64(out, t->serial);
    buf_u32(out, (uint32_t)t->n);
    for (size_t i = 0; i < t->n; i++) {
        buf_bytes16(out, t->rows[i].prefix);
        add_usage(out, t->rows[i].used);
        add_usage(out, t->rows[i].limit);
    }
    if (t->err < 0)
        out->err = t->err;
    if (out->err == 0)
        buf_u64(out, hash_xxh3(span_of(out->data + start, out->len - start)));
}

static int get_rows(struct cursor *c, struct usage_table *t)
{
    for (uint32_t n = cursor_u32(c); n > 0 && c->err == 0 && t->err == 0; n--) {
        struct usage_row row = {.prefix = cursor_bytes16(c)};

        row.used = get_usage(c, USED_MAX);
        row.limit = get_usage(c, QUOTA_NO_LIMIT);
        if (row.prefix.len > KEY_LEN_MAX ||
            (t->n > 0 && span_cmp(t->rows[t->n - 1].prefix, row.prefix) >= 0))
            return -EBADMSG;
        usage_table_add(t, row);
    }
    return c->err < 0 ? c->err : t->err;
}

int usage_table_decode(struct span bytes, struct usage_table *out)
{
    struct cursor c = cursor_of(bytes);
    struct usage_table t = {0};
    int err = 0;

    if (bytes.len > 0) {
        if (cursor_u8(&c) != VERSION)
            return -EPROTO;
        t.serial = cursor_u64(&c);
        err = get_rows(&c, &t);
        if (err == 0 && (cursor_left(&c) != 8 ||
                         cursor_u64(&c) != hash_xxh3(span_of(bytes.data, bytes.len - 8))))
            err = -EBADMSG;
    }
    if (err < 0) {
        usage_table_fini(&t);
        return err;
    }
    link_rows(&t);
    *out = t;
    return 0;
}

/* --- quotas ----------------------------------------------------------------------------------- */

static double percent_of(int64_t used, int64_t limit)
{
    if (limit == QUOTA_NO_LIMIT)
        return 0;
    return limit > 0 ? 100 * (double)used / (double)limit : 100;
}

double quota_percent(const struct usage_row *quota)
{
    double of_bytes = percent_of(quota->used.bytes, quota->limit.bytes);
    double of_keys = percent_of(quota->used.keys, quota->limit.keys);

    return of_bytes > of_keys ? of_bytes : of_keys;
}

uint64_t quota_sync_period_us(unsigned n_nodes)
{
    return max_u64(SYNC_US, SYNC_US_PER_NODE * n_nodes);
}
