/* key_range.h - the smallest range of keys that has some work, and how much that is. Pure. */
#ifndef KVFS_NODE_STORE_DISK_ROWS_KEY_RANGE_H
#define KVFS_NODE_STORE_DISK_ROWS_KEY_RANGE_H

#include "common/base/buf.h"

/* {0} is empty. */
struct key_range {
    uint64_t len;
    struct buf first, last; /* only while len > 0 */
};

/* Copies the keys. Without memory the range is too small. */
static inline void key_range_add(struct key_range *r, struct span first, struct span last,
                                 uint64_t len)
{
    if (len == 0)
        return;
    if (r->len == 0 || span_cmp(first, buf_span(&r->first)) < 0)
        buf_set(&r->first, first);
    if (r->len == 0 || span_cmp(last, buf_span(&r->last)) > 0)
        buf_set(&r->last, last);
    r->len += len;
}

static inline void key_range_fini(struct key_range *r)
{
    buf_fini(&r->first);
    buf_fini(&r->last);
    r->len = 0;
}

#endif
