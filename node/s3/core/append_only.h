/*
 * append_only.h - keeps append-only credentials from destroying objects. Other requests pass.
 *
 * The verdicts are for edits, since a check before the conditional write would race with another
 * upload. They return 0 or ONLY_APPENDS, and never block.
 */
#ifndef KVFS_NODE_S3_CORE_APPEND_ONLY_H
#define KVFS_NODE_S3_CORE_APPEND_ONLY_H

#include "node/s3/core/request.h"

/*
 * May rq->object replace `cur`? -EALREADY: that is the same object, so the client is repeating an
 * upload whose response it has missed.
 */
int append_only_check_store(const struct s3_request *rq, const struct record *cur);
int append_only_check_deletion(const struct s3_request *rq, struct span key);
/* Runs the operation, unless its object would be below a file, which mounts would then hide. */
s3_step append_only_run;

#endif
