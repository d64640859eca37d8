/* operation.h - what the handler knows of an operation. */
#ifndef KVFS_NODE_S3_CORE_OPERATION_H
#define KVFS_NODE_S3_CORE_OPERATION_H

#include "node/s3/core/request.h"

/* What must exist before the body is read. */
enum s3_needs { NEEDS_NOTHING, NEEDS_BUCKET, NEEDS_UPLOAD };

enum s3_body {
    BODY_NONE,
    BODY_XML,
    BODY_XML_OF_PARTS, /* x-amz-checksum-* is that of the whole object */
    BODY_DATA,
};

/* What append-only credentials may do with an operation that needs a writer (append_only.h). */
enum s3_appending {
    APPENDING_REFUSED,
    APPENDING_ALLOWED, /* the edits refuse what would destroy an object */
    APPENDING_STORES,  /* likewise, and the new object must hide no file */
};

struct s3_operation {
    /* A request is this operation if it has this method and target, and these two if set: */
    const char *method;
    enum s3_target target;
    const char *param, *header;

    const char *params; /* the others that it understands, separated by spaces; may be NULL */
    enum role role;     /* that the token needs for an object; for a bucket, in some part of it */
    enum s3_appending appending;
    enum s3_needs needs;
    enum s3_body body;
    bool tells_expiry; /* its response has x-amz-expiration */
    size_t state_size;
    /* Looks at the header, on the server's thread. May be NULL, as may fini. */
    enum s3_code (*check)(struct s3_request *rq, struct err *why);
    s3_step *run; /* once the body has arrived and is intact */
    void (*fini)(void *state);
};

#endif
