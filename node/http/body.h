/*
 * body.h - collects a request's body within bounds, in memory or, if large, in a temporary file
 * (spool.h), and computes its checksums as it arrives.
 */
#ifndef KVFS_NODE_HTTP_BODY_H
#define KVFS_NODE_HTTP_BODY_H

#include "common/base/buf.h"
#include "common/proto/sums.h"
#include "node/http/budget.h"

/* The room for all bodies together. Must outlive them and all values made from them. */
struct body_room {
    struct budget memory, disk;
};

/*
 * The room is given back with the last reference to the bytes. That may be long after body_fini(),
 * as a slow replica may still have to be sent what the others have acknowledged.
 */
struct body {
    struct body_room *room;
    struct blob *blob; /* refers to the bytes of lot; NULL: none yet */
    struct lot *lot;
    uint64_t max, announced; /* announced: of a large body; else 0 */
    size_t len;
    struct sums *sums;
};

/*
 * Begins a body of `total` bytes; UINT64_MAX: unknown. Returns 0, -EFBIG (longer than max), -EAGAIN
 * (no room beside the other bodies) or -ENOMEM. Does not block.
 */
int body_begin(struct body *b, struct body_room *room, uint64_t total, uint64_t max);
/* Returns 0, -EFBIG, -EAGAIN, -ENOMEM, -ENOSPC, ... Blocks on the disk if the body is large. */
int body_add(struct body *b, struct span part);
/* Returns the bytes so far, with a reference of their own. Add nothing afterwards. */
struct value body_value(const struct body *b);
/*
 * Returns the checksums, borrowed from b, or an empty span for a short body. Add nothing
 * afterwards. 0 or -ENOMEM.
 */
int body_sums(struct body *b, struct span *out);
void body_fini(struct body *b); /* accepts {0} */

/*
 * Replaces *held, {0} at first, by a reference to v, which must not be empty. The bytes count as
 * one more body for as long as anybody has that reference; holding the same bytes again does not
 * count them twice. Returns 0, or -EAGAIN or -ENOMEM with *held {0}.
 */
int body_room_hold(struct body_room *room, struct value v, struct value *held);

#endif
