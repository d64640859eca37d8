/*
 * uploads.h - the bytes that were lately staged for keys under a quota, and that no record names
 * yet. An upload is charged for what exceeds the value that it will replace. Not thread-safe.
 */
#ifndef KVFS_NODE_REPLICA_TABLES_UPLOADS_H
#define KVFS_NODE_REPLICA_TABLES_UPLOADS_H

#include "common/proto/usage/usage_table.h"

#define UPLOADS_MAX 1024U
/* Shorter than a lease, so that an abandoned upload does not keep its retry out for long. */
#define UPLOAD_IDLE_US 10000000U
/* An upload that pauses for this long may have broken off, and takes no room from others. */
#define UPLOAD_PAUSED_US 1000000U
/* A mount repeats a refused message at once. What comes later than this is a new upload. */
#define UPLOAD_REFUSED_US 1000000U

struct upload_charge {
    uint64_t id;                   /* the hash of the user's key */
    const struct usage_row *quota; /* the innermost */
    int64_t staged, credit;
    uint64_t used_us;
    uint64_t refused_us; /* unless 0, the upload has failed, and takes no room from others */
};

/* {0} is empty. */
struct uploads {
    unsigned n;
    struct upload_charge all[UPLOADS_MAX];
};

/* Finds or adds the key's upload, and forgets idle ones. Valid until the next call. */
struct upload_charge *uploads_touch(struct uploads *u, struct span subject,
                                    const struct usage_row *quota, uint64_t now_us);
/* A record with so many bytes was stored for the key. */
void uploads_commit(struct uploads *u, struct span subject, int64_t n_bytes);
void uploads_forget(struct uploads *u, struct span subject);
/* Returns the charge of `own`, just touched, and of the active uploads under the quota. */
int64_t uploads_charge(const struct uploads *u, const struct upload_charge *own,
                       const struct usage_row *quota);

#endif
