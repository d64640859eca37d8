/* source.h - the source of a copy: its name, its conditions, and the digests of its bytes. */
#ifndef KVFS_NODE_S3_CORE_SOURCE_H
#define KVFS_NODE_S3_CORE_SOURCE_H

#include "node/s3/core/request.h"

struct source {
    struct s3_name name;
    struct preconditions conditions;

    /* Private to source_hash(): */
    struct s3_request *rq;
    s3_step *then;
    struct fetch_args fetch;
    uint64_t end;
    struct value piece;
    struct hasher md5, checksum;
    struct loop_job job;
};

/* Parses x-amz-copy-source and its conditions, and checks that the token may read it. */
enum s3_code source_take(struct source *s, const struct s3_request *rq, struct err *why);
/* Returns 0, -ENOENT or -ECANCELED. */
int source_check(const struct source *s, const struct record *rec);
/*
 * Reads these bytes of rq->read.snapshot, makes rq->object.seal of their digests, and takes the
 * next step; or replies with an error.
 */
void source_hash(struct source *s, struct s3_request *rq, uint64_t offset, uint64_t length,
                 enum algorithm checksum, s3_step *then);
void source_fini(struct source *s);

#endif
