/*
 * usage_table.h - prefixes with their usage and limits: the cluster's quotas, and what nodes report
 * about quotas and directories (byte table in docs/internals/formats.md). Pure.
 */
#ifndef KVFS_COMMON_PROTO_USAGE_USAGE_TABLE_H
#define KVFS_COMMON_PROTO_USAGE_USAGE_TABLE_H

#include "common/proto/usage/usage.h"

/* The internal key whose value is the table of quotas. */
#define QUOTAS_KEY span_of("\0quotas", 7)
#define QUOTAS_MAX 1000U
#define QUOTA_NO_LIMIT INT64_MAX
#define QUOTA_WARNING_PERCENT 90

struct usage_row {
    struct span prefix; /* the table's own copy */
    struct usage used, limit;
    struct usage_row *outer; /* the row with the longest shorter prefix of this one, or NULL */
};

/* {0} is empty. */
struct usage_table {
    /*
     * Of quotas: it rises with each change; 0: none was ever set. In a node's page of directories:
     * the number of its aliases whose bytes count beyond the prefix.
     */
    uint64_t serial;
    struct usage_row *rows;
    size_t n, cap;
    int err; /* -ENOMEM once a row was lost */
};

void usage_table_fini(struct usage_table *t); /* leaves it empty */
/* Appends a copy of the row. The table is unsorted from then on. */
void usage_table_add(struct usage_table *t, struct usage_row row);
/* Sorts by prefix, sums the usage of equal prefixes, and sets `outer`. */
void usage_table_sort(struct usage_table *t);

/* These need a sorted table. The first two return NULL if there is no such row. */
struct usage_row *usage_table_find(const struct usage_table *t, struct span prefix);
struct usage_row *usage_table_innermost(const struct usage_table *t, struct span key);
void usage_table_remove(struct usage_table *t, struct usage_row *row);

void usage_table_encode(struct buf *out, const struct usage_table *t);
/* Returns a sorted table; no bytes are an empty one. 0, -EBADMSG, -EPROTO (newer), -ENOMEM. */
int usage_table_decode(struct span bytes, struct usage_table *out);

/* Returns how much of the nearer limit is used. A limit of 0 is reached from the start. */
double quota_percent(const struct usage_row *quota);
/* Returns how often each node of a cluster gathers the usage of the other replica sets. */
uint64_t quota_sync_period_us(unsigned n_nodes);

#endif
