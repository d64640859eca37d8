/*
 * restore_record.h - the cluster's record of each unfinished off-site restore. A restore is known
 * by its --path and --into, and a token that may write its files may write its record. Calls that
 * take a cluster block, and return 0 or -errno with a text in err.
 */
#ifndef KVFS_CTL_BASE_RESTORE_RECORD_H
#define KVFS_CTL_BASE_RESTORE_RECORD_H

#include "common/cluster/cluster.h"

/* The spans are borrowed. */
struct restore_record {
    struct span path, into;
    struct span backup_id; /* restic's, in hex */
    struct span location;  /* of the repository, without a password */
    struct span host;
    uint64_t started_us; /* by the cluster's clock; only for display */
};

/* *out borrows from the bytes, of which further ones are ignored. 0, -EBADMSG or -EPROTO. */
int restore_record_decode(struct span bytes, struct restore_record *out);
void restore_record_encode(struct buf *out, const struct restore_record *r);

/* Completes *r, whose path and into are set. It then borrows from *storage. -ENOENT: none. */
int restore_record_read(struct cluster *cluster, struct restore_record *r, struct buf *storage,
                        struct err *err);
/* Replaces any record of the same restore. */
int restore_record_write(struct cluster *cluster, const struct restore_record *r, struct err *err);
/* Leaves it if a later attempt has replaced it. */
int restore_record_delete(struct cluster *cluster, const struct restore_record *r, struct err *err);

/* Visits all records until visit() returns other than 0. Needs a token without a prefix. */
typedef int restore_record_fn(void *ctx, const struct restore_record *r);
int restore_records_visit(struct cluster *cluster, restore_record_fn *visit, void *ctx,
                          struct err *err);

#endif
