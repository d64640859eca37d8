/*
 * upload.h - turns a request body of any size into the extents of a patch, in bounded memory.
 *
 * The body is cut into parts. All but the last are staged on the key's replicas while the rest
 * arrives; the last stays in memory and travels with the write. Nothing here blocks. The functions
 * are for one thread at a time.
 */
#ifndef KVFS_NODE_ROUTES_UPLOAD_H
#define KVFS_NODE_ROUTES_UPLOAD_H

#include "common/cluster/cluster.h"
#include "node/http/budget.h"

/* What one index block covers, so that the value's tree can share each staged part whole. */
#define UPLOAD_PART_LEN ((size_t)BLOCK_FANOUT * BLOCK_LEN_MAX)
#define UPLOAD_PIECE_MAX (128U << 10)
#define UPLOAD_STAGES_MAX 4u /* under way for one upload */
#define UPLOAD_WAIT 1        /* make no further call until wake() */

struct upload;

struct upload_opts {
    struct cluster *cluster; /* borrowed */
    struct budget *memory;   /* borrowed; a part is charged until every replica was sent it */
    struct exchange *x;      /* borrowed until upload_free() */
    struct span key;         /* copied */
    uint64_t length;         /* of the body; UINT64_MAX: unknown */
    bool appends;
    bool is_whole_value; /* the body will keep its offsets, unlike an append or a part */
    /* Called once per UPLOAD_WAIT, from any thread, possibly before that is returned. */
    void (*wake)(void *arg);
    void *arg;
};

/* Returns 0, or -ENOSPC and *why if the body is larger than the disks of the key's replicas. */
int upload_check_capacity(const struct upload_opts *opts, struct err *why);
/* Returns 0 or -ENOMEM. */
int upload_new(const struct upload_opts *opts, struct upload **out);
/* Stages that are under way end on their own, and their blocks expire. Accepts NULL. */
void upload_free(struct upload *u);

/*
 * Copies up to UPLOAD_PIECE_MAX more bytes. Returns 0, UPLOAD_WAIT or -ENOMEM; or with *why an
 * error of staging, -ENOSPC if the replicas lack room, or -EAGAIN if it has waited for memory in
 * vain. An error is final.
 */
int upload_add(struct upload *u, struct span bytes, struct err *why);
/* Ends the body. Returns as upload_add(); after UPLOAD_WAIT and wake(), call it again. */
int upload_finish(struct upload *u, struct err *why);
/*
 * After upload_finish() returned 0: the patch that puts the body behind the first `keep` bytes of a
 * value. Its extents are borrowed until the next call.
 */
struct patch upload_patch(struct upload *u, uint64_t keep);

#endif
