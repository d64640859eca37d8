/* cors.h - a bucket's CORS rules: their XML, and what they allow other origins. Pure. */
#ifndef KVFS_NODE_S3_PROTOCOL_CORS_H
#define KVFS_NODE_S3_PROTOCOL_CORS_H

#include "common/base/limits.h"
#include "node/s3/protocol/error.h"

#define CORS_LEN_MAX ATTR_VALUE_LEN_MAX /* of the document */
#define CORS_RULES_MAX 100u
/* These bound the headers of a response, too: */
#define CORS_TEXT_MAX 255u     /* of an ID, an origin or a header's name */
#define CORS_HEADERS_MAX 1024u /* of all that a rule exposes, or that a preflight asks for */

/* Checks a CORSConfiguration, and appends it as GetBucketCors returns it. */
enum s3_code cors_normalize(struct span document, struct buf *out, struct err *why);

struct cors_request {
    struct span origin, method;
    struct span headers; /* of a preflight: Access-Control-Request-Headers */
};

/*
 * If a rule allows the request, adds the Access-Control-* headers of the first such to *r, and
 * returns true. A document that cors_normalize() would refuse allows nothing.
 */
bool cors_allows(struct span document, const struct cors_request *rq, struct response *r);

#endif
