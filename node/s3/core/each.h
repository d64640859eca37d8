/* each.h - reads or deletes many keys for a request, a few dozen at a time. */
#ifndef KVFS_NODE_S3_CORE_EACH_H
#define KVFS_NODE_S3_CORE_EACH_H

#include "node/s3/core/calls.h"

/* The functions run on several threads at once, but only one for each item i. */
struct each_ops {
    /* Appends the item's key; none: the item is skipped. */
    void (*key)(struct s3_request *rq, size_t i, struct buf *out);

    /* To read. Gets each result, and may take from it. An error that it returns ends all. */
    int (*on_read)(struct s3_request *rq, size_t i, struct read_result *res);
    enum s3_wants wants;

    /* To delete, if on_read is NULL. Either may be NULL. An absent key counts as deleted. */
    int (*may_delete)(struct s3_request *rq, size_t i, const struct record *live);
    int (*on_deleted)(struct s3_request *rq, size_t i, int err); /* returns as on_read */
};

/* Works on the items 0 to n - 1. Then takes the next step, or replies with the first error. */
void s3_each(struct s3_request *rq, const struct each_ops *ops, size_t n, s3_step *then);

#endif
