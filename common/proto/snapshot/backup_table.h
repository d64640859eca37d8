/*
 * backup_table.h - the cluster's record of its off-site backups (docs/operations/backups.md). It is
 * the value of one internal key, so no backup contains it. Pure; times are the cluster's, in
 * microseconds.
 */
#ifndef KVFS_COMMON_PROTO_SNAPSHOT_BACKUP_TABLE_H
#define KVFS_COMMON_PROTO_SNAPSHOT_BACKUP_TABLE_H

#include "common/base/buf.h"

#define BACKUP_TABLE_KEY span_of("\0backups", 8)
#define BACKUP_JOBS_MAX 32U
#define BACKUP_LATE_US (UINT64_C(36) * 3600 * 1000000) /* a day, and half a day for the next run */

/* The runs that save one prefix to one location. The spans are borrowed. */
struct backup_job {
    struct span location; /* of the repository, without a password */
    struct span prefix;
    uint64_t enabled_us; /* 0: no run is expected */
    uint64_t n_good_runs;
    struct {
        uint64_t taken_us; /* the instant that it shows; 0: there is none */
        uint64_t n_keys, n_bytes;
    } last_good;
    struct span failure; /* why the last run that has ended failed; empty: it did not */
    /* The run that holds the repository's lease, or was killed while it did. */
    struct backup_run {
        uint64_t id;         /* random; 0: there is none */
        uint64_t repository; /* the hash of its id, which all of its locations share */
        uint64_t n_renewals;
        uint64_t renewed_us; /* only for display */
        struct span host;
    } run;
};

/* {0} is empty. */
struct backup_table {
    uint64_t origin; /* random: tells this cluster's backups from those of a predecessor */
    unsigned n;
    struct backup_job jobs[BACKUP_JOBS_MAX];
};

/* *out borrows from the bytes; none are an empty table. 0, -EBADMSG or -EPROTO (a newer format). */
int backup_table_decode(struct span bytes, struct backup_table *out);
void backup_table_encode(struct buf *out, const struct backup_table *t);
/* NULL: there is none. */
struct backup_job *backup_table_find(struct backup_table *t, struct span location,
                                     struct span prefix);
void backup_table_remove(struct backup_table *t, struct backup_job *job);

#endif
