/*
 * authorship.h - what the tombstone of a user's key says about who has made it, in fields that it
 * has no other use for (docs/internals/formats.md). Only the deletion log reads them. Pure.
 */
#ifndef KVFS_COMMON_PROTO_AUTHORSHIP_H
#define KVFS_COMMON_PROTO_AUTHORSHIP_H

#include "common/proto/record.h"

/* {0}: the client itself deletes, and does not name a process. */
struct authorship {
    uint32_t uid, pid; /* both are unknown if pid is 0 */
    bool is_other;     /* the write only completes what some other client has begun */
    bool claims;       /* it signs a tombstone that is unclaimed, as the one who began that */
};

/* A signature is a number that stands for a client (actor.h). 0: none. */
#define SIGNATURE_OF_OTHER 1
#define SIGNATURE_OF_NODES 2

static inline void tombstone_set_process(struct record *dead, struct authorship by)
{
    dead->uid = by.pid != 0 ? by.uid : 0;
    dead->gid = by.pid;
}

static inline struct authorship tombstone_process(const struct record *dead)
{
    return (struct authorship){.uid = dead->uid, .pid = dead->gid};
}

/* True if it was made for a deletion that some other client had begun. */
static inline bool tombstone_is_unclaimed(const struct record *rec)
{
    return !record_is_live(rec) && rec->atime_ns == SIGNATURE_OF_OTHER;
}

/* Readers pass a record on unchanged, so the signature tells them from its author. */
static inline void tombstone_sign(struct record *dead, struct authorship by, int64_t signature)
{
    tombstone_set_process(dead, by);
    dead->atime_ns = by.is_other ? SIGNATURE_OF_OTHER : signature;
}

/* True if the client with this signature is known not to be the one who has deleted the key. */
static inline bool tombstone_is_passed_on(const struct record *dead, int64_t signature)
{
    return dead->atime_ns != 0 && dead->atime_ns != signature;
}

#endif
