/* lifecycle.h - a bucket's expiry rules as S3's LifecycleConfiguration, and back. Pure. */
#ifndef KVFS_NODE_S3_PROTOCOL_LIFECYCLE_H
#define KVFS_NODE_S3_PROTOCOL_LIFECYCLE_H

#include "common/expiry/expiry_rules.h"
#include "node/http/response.h"
#include "node/s3/protocol/error.h"

#define LIFECYCLE_ROOT "LifecycleConfiguration"

struct lifecycle_bucket {
    struct span dir;       /* "BUCKET/" */
    uint64_t upload_ttl_s; /* no rule may promise to abort an upload sooner */
};

/*
 * Appends the document's rules to a list. Refuses every element that it would not honour: without
 * its filter, a rule would expire the whole bucket.
 */
enum s3_code lifecycle_parse(struct span document, const struct lifecycle_bucket *bucket,
                             struct buf *list, struct err *why);
/* Appends an element for each of the list's rules in the bucket `dir`. Returns their number. */
size_t lifecycle_write(struct buf *out, struct span list, struct span dir);
/* Adds x-amz-expiration, if a rule will delete this key, which last changed then. */
void lifecycle_header(const struct expiry_rules *rules, struct span key, int64_t changed_s,
                      struct time_reading now, struct response *r);

#endif
