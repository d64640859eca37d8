/* content.h - decodes a request's body, and checks it against what its headers promise. Pure. */
#ifndef KVFS_NODE_S3_PROTOCOL_CONTENT_H
#define KVFS_NODE_S3_PROTOCOL_CONTENT_H

#include "node/s3/protocol/chunked.h"

#define CONTENT_LENGTH_UNKNOWN UINT64_MAX

struct content_opts {
    const struct fields *headers;
    uint64_t body_length;      /* as HTTP frames it; may be unknown */
    struct sigv4_chain *chain; /* borrowed; NULL: the request's signature was not checked */
    bool wants_md5;
    bool ignores_checksum;    /* x-amz-checksum-* describes something else */
    enum algorithm algorithm; /* of the checksum that is wanted; none: whichever the client has */
};

enum content_sum { SUM_MD5, SUM_SHA256, SUM_CHECKSUM, N_SUMS };

struct content {
    uint64_t length;            /* as announced; may be unknown */
    uint64_t received;          /* so far */
    struct digest sums[N_SUMS]; /* after content_end(): those that were computed */

    struct hasher hashers[N_SUMS];
    struct digest promised[N_SUMS];
    bool has_trailer;
    struct chunked *chunked; /* NULL: the body is the content */
    struct buf decoded;
};

/* *c is {0}, and must be finished whatever happens. */
enum s3_code content_begin(struct content *c, const struct content_opts *opts, struct err *why);
/* Replaces a piece of the body by the content in it, which is borrowed until the next call. */
enum s3_code content_add(struct content *c, struct span *piece, struct err *why);
enum s3_code content_end(struct content *c, struct err *why);
void content_fini(struct content *c);

/* Reads a header that names a checksum; *out stays as it is if there is no such header. */
enum s3_code content_algorithm(const struct fields *headers, const char *name, enum algorithm *out,
                               struct err *why);

#endif
