/*
 * bucket.h - whether a bucket exists: like any directory, it does if it has a marker or a key.
 *
 * A process remembers a marker for BUCKET_FRESH_US, so that a PUT need not read it. DeleteBucket
 * waits that long before it responds.
 */
#ifndef KVFS_NODE_S3_CORE_BUCKET_H
#define KVFS_NODE_S3_CORE_BUCKET_H

#include "node/s3/core/request.h"

#define BUCKET_FRESH_US 100000u

struct known_buckets *known_buckets_new(void); /* NULL: out of memory */
void known_buckets_free(struct known_buckets *k);

bool bucket_is_known(const struct s3_request *rq); /* false: it may exist all the same */
/*
 * Takes the next step if the request's bucket exists, or else replies. For an operation that
 * writes it stores a missing marker, or the bucket would vanish with its last key.
 */
void bucket_require(struct s3_request *rq, s3_step *then);
s3_step bucket_reply_absent; /* for a key that is not live: NoSuchKey or NoSuchBucket */
void bucket_store_marker(struct s3_request *rq, s3_step *then);
/* Returns the token's prefix if that lies within the directory, and else the directory. */
struct span bucket_part_in_scope(struct span dir, const struct scope *scope);

#endif
