/* listing.h - the parameters and elements that the listings of objects and of uploads share. */
#ifndef KVFS_NODE_S3_CORE_LISTING_H
#define KVFS_NODE_S3_CORE_LISTING_H

#include "node/s3/core/walk.h"

struct listing {
    struct walk_opts walk; /* the caller adds the base and the position */
    bool url_encoded;
};

/* Reads prefix, delimiter, encoding-type and the limit, and checks the token's scope. */
enum s3_code listing_take(struct listing *l, const struct s3_request *rq, const char *limit_param,
                          struct err *why);
/* Appends Delimiter, EncodingType, IsTruncated and the CommonPrefixes. */
void listing_add_common(const struct listing *l, const struct walk *w, struct buf *out);

/* A continuation token is the base64 of the last name. */
enum s3_code listing_take_token(const struct s3_request *rq, struct buf *name, struct err *why);
void listing_add_token(struct buf *out, const char *element, struct span name);

#endif
