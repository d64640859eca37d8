/*
 * preconditions.h - If-Match and its like, by S3's rules. Pure. Unlike at /kv, tags are an object's
 * ETag and need no quotes, and Last-Modified is its mtime.
 */
#ifndef KVFS_NODE_S3_PROTOCOL_PRECONDITIONS_H
#define KVFS_NODE_S3_PROTOCOL_PRECONDITIONS_H

#include "common/proto/record.h"
#include "node/s3/protocol/fields.h"

/* Borrowed; NULL: not given. */
struct preconditions {
    const char *match, *none_match, *modified_since, *unmodified_since;
};

struct preconditions preconditions_of_target(const struct fields *headers);
struct preconditions preconditions_of_source(const struct fields *headers); /* of a copy */
/* True if the list is "*", or has the ETag of the live record or its version. */
bool record_has_etag(const struct record *rec, struct span list);
/* Returns 0 if the live record may be read, else 304 or 412. */
unsigned preconditions_read(const struct preconditions *p, const struct record *rec);
/* Returns 0 if the record may be replaced; -ECANCELED; or -ENOENT for If-Match of an absent key. */
int preconditions_write(const struct preconditions *p, const struct record *cur);

#endif
