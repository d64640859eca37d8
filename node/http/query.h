/* query.h - the query string of a URL: decoded once; unknown parameters are errors. */
#ifndef KVFS_NODE_HTTP_QUERY_H
#define KVFS_NODE_HTTP_QUERY_H

#include <stdbool.h>

#include "common/base/buf.h"
#include "common/base/err.h"
#include "common/ring/config.h"

struct query_param {
    const char *name;
    size_t max; /* of the decoded value; 0: KEY_LEN_MAX */
    bool is_base64;
    bool given;
    struct buf value; /* decoded; empty for "name" and "name=" */
};

/* Returns a parameter that holds a key in Base64, where '+' is a digit. */
struct query_param query_base64(const char *name);
/*
 * Fills the n params, whose names are set. Returns 0, -ENOMEM, or an error with the reason in err
 * if a parameter is unknown, given twice, or badly escaped (-EINVAL), or is too long
 * (-ENAMETOOLONG).
 */
int query_parse(struct span query, enum query_plus plus, struct query_param *params, unsigned n,
                struct err *err);
void query_fini(struct query_param *params, unsigned n);
/*
 * Sets *out to the bytes of a parameter that may be given as NAME or as NAME_base64, borrowed from
 * plain. Returns 0, -ENOMEM, or -EINVAL with the reason in why: both were given, or the value is
 * not base64 or longer than a key.
 */
int query_bytes(struct query_param *plain, struct query_param *coded, struct span *out,
                struct err *why);
/* Reads a decimal number from 1 to max, if it is given. Returns 0, or -EINVAL with the reason. */
int query_number(const struct query_param *p, uint32_t max, uint32_t *out, struct err *why);

#endif
