/* source.h - the source of a copy: its name, its conditions, and the digests of its bytes. */
#ifndef KVFS_NODE_S3_CORE_SOURCE_H
#define KVFS_NODE_S3_CORE_SOURCE_H

#include "node/s3/core/calls.h"

/* The first member of its operation's state. */
struct source {
    struct s3_name name;
    struct preconditions conditions;
    struct scope scope; /* of the credentials in its bucket */

    /* Private: */
    struct s3_name literal; /* with each '+' as a plus, if there is one and it is in scope */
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
/*
 * Decides s->name, and takes the next step. As at Amazon a '+' is a space. Clients of 0.3.0 may
 * mean a plus, which counts if no key has the space.
 */
void source_resolve(struct source *s, struct s3_request *rq, s3_step *then);
/* s3_read() of the source. */
void source_read(const struct source *s, struct s3_request *rq, enum s3_wants wants, s3_step *then);
/* Returns 0, -ENOENT or -ECANCELED. */
int source_check(const struct source *s, const struct record *rec);
/*
 * Reads these bytes of rq->read.pinned, makes rq->object.integrity of their digests, and takes the
 * next step; or replies with an error. Calls s3_begin_work().
 */
void source_hash(struct source *s, struct s3_request *rq, uint64_t offset, uint64_t length,
                 enum algorithm checksum, s3_step *then);
void source_fini(struct source *s);

#endif
