/*
 * token_table.h - the cluster's tokens, as the value of one internal key
 * (docs/internals/formats.md).
 *
 * The first admin token, whose hash is in cluster.json, has a row only once it is revoked. Other
 * tokens are revoked by deleting their rows.
 */
#ifndef KVFS_COMMON_CLUSTER_TOKEN_TABLE_H
#define KVFS_COMMON_CLUSTER_TOKEN_TABLE_H

#include "common/cluster/s3_terms.h"

#define TOKEN_TABLE_KEY span_of("\0tokens", 7)
/* The record has this attribute if a row is not plain, so a replica need not read the value. */
#define TOKEN_TABLE_TERMS_ATTR "kvfs.terms"
#define TOKEN_TABLE_ROWS_MAX 1000U
/* A node or gateway that can reach a quorum uses no copy of the table that is older than this. */
#define TOKEN_TABLE_FRESH_MS 1000U
/* With this query, an unknown token gets 401 only once the newest table is in the node's store. */
#define TOKEN_CONFIRM_QUERY "confirm"
#define TOKEN_CONFIRM_BEARER "Bearer unknown" /* what kvctl sends with it */
#define FIRST_ADMIN_NAME "admin"              /* of the token whose hash is in cluster.json */

struct token_row {
    uint8_t hash[TOKEN_HASH_LEN];
    char name[TOKEN_NAME_MAX + 1];
    struct scope scope;
    uint64_t created_s; /* Unix time */
    struct s3_terms s3;
};

static inline bool token_row_is_s3(const struct token_row *row)
{
    return row->s3.secret[0] != '\0';
}

/* True if only a release with FEATURE_CREDENTIALS can read the row, or a table that holds it. */
static inline bool token_row_has_terms(const struct token_row *row)
{
    return token_row_is_s3(row) && !s3_terms_are_plain(&row->s3);
}

/* {0} is an empty table. */
struct token_table {
    struct token_row *rows; /* sorted by hash */
    size_t n;
};

/* True for 1 to TOKEN_NAME_MAX letters, digits and characters of "._-@". */
bool token_name_is_valid(struct span name);
/* Appends one row. An encoded table is a sequence of rows, in any order. */
void token_row_encode(struct buf *out, const struct token_row *row);
/* 0, -EBADMSG or -ENOMEM. On success the caller frees *out with token_table_fini(). */
int token_table_decode(struct span bytes, struct token_table *out);
void token_table_fini(struct token_table *t);
bool token_table_has_terms(const struct token_table *t); /* in any row */
/* Returns a borrowed row, or NULL. */
const struct token_row *token_table_find(const struct token_table *t,
                                         const uint8_t hash[TOKEN_HASH_LEN]);
/* True if this move makes a file readable to some token, and hides it from none. */
bool token_table_favors(const struct token_table *t, struct span from, struct span to);

#endif
