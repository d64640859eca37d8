/*
 * job.h - operations that move the bytes of values, in steps. A job waits for at most one other
 * operation at a time, and ends that one when it ends itself.
 *
 * A function that starts a job returns NULL when out of memory. Its arguments are borrowed, and its
 * outputs written, until done(). The job has its parent's key and timeout.
 */
#ifndef KVFS_COMMON_CLIENT_ROUND_JOB_H
#define KVFS_COMMON_CLIENT_ROUND_JOB_H

#include "common/client/blocks/block_batch.h"
#include "common/client/blocks/block_pool.h"
#include "common/client/blocks/overlay.h"
#include "common/client/round/op.h"

typedef void job_done_fn(void *arg, int err, const struct err *why);

struct job;
struct job_type {
    size_t size; /* of a struct whose first member is the job */
    enum op_scope scope;
    /* Called at the start, when woken, and after each successful child. */
    void (*step)(struct job *job);
    /* Releases what the job owns, before done(). */
    void (*finish)(struct job *job, int err);
};

struct job {
    struct op op;
    const struct job_type *type;
    struct op *child;
    bool ending;
    struct err why;
    job_done_fn *done; /* may be NULL */
    void *arg;
};

/* These two return the zeroed struct of the type. Its first step follows from the loop. */
void *job_new(const struct job_type *type, struct client *c, struct span key, uint32_t timeout_ms);
void *job_new_child(const struct job_type *type, struct op *parent, job_done_fn *done, void *arg);
/* The same without a key or deadline, for a job whose children have their own. */
void *job_new_untimed(const struct job_type *type, struct client *c, job_done_fn *done, void *arg);
/* Ends and frees a job that has no child. */
void job_finish(struct job *job, int err);
/* Lets the loop serve others before the next step. */
void job_yield(struct job *job);
/* Waits for a child, whose done() must lead to job_resume(). NULL ends the job with -ENOMEM. */
void job_await(struct job *job, struct op *child);
/*
 * For a new job: drops its deadline, and waits for a child in place of its first step. False: the
 * child is NULL, and the job has ended.
 */
bool job_begin_with(struct job *job, struct op *child);
/* A job_done_fn whose arg is the waiting job: it takes its next step, or ends with the error. */
void job_resume(void *arg, int err, const struct err *why);

/* --- block_load.c ----------------------------------------------------------------------------- */

/* "Donors" are a list of keys whose replicas may have certain blocks. This adds one, once. */
void donors_add(struct buf *donors, struct span key);
/* Adds the keys of the overlay's trees, and then `key`. 0 or -ENOMEM. */
int donors_of_overlay(struct buf *donors, const struct overlay *l, struct span key);
/*
 * Loads what the pool is missing. lacking: a node that need not be asked, or MESSAGE_NODE_NONE.
 * turn: picks the replica to ask first (lineup_take_turn()).
 * -ESTALE: a block is gone. -EBADMSG: every copy of one is damaged.
 */
struct op *block_load(struct job *parent, struct span donors, unsigned lacking, uint64_t turn,
                      struct block_pool *pool);

/* --- client_transfer.c ------------------------------------------------------------------------ */

/* client_transfer() for several trees, in place of args->root. Copies roots and donors. */
struct op *transfer_start(struct client *c, const struct transfer_args *args, struct span roots,
                          struct span donors, transfer_done_fn *done, void *arg);

/* --- relocate.c ------------------------------------------------------------------------------- */

/*
 * Copies trees to the key's replicas in the ring of op->layout, from wherever they are. Succeeds if
 * a majority has them. Copies key and roots.
 */
struct op *relocate(struct client *c, struct span key, struct span roots, job_done_fn *done,
                    void *arg);

/* --- client_stage.c --------------------------------------------------------------------------- */

struct built_tree {
    struct pinned *pinned;
    struct block_batch unsent; /* all new blocks if they are few; otherwise they are staged */
};
/* Builds the tree of an overlay for a write. The caller finishes *out, also after an error. */
struct op *stage_for_write(struct op *parent, const struct overlay *l, struct built_tree *out,
                           job_done_fn *done, void *arg);

/* --- flatten.c -------------------------------------------------------------------------------- */

struct flatten_args {
    const struct overlay *overlay;
    bool to_file; /* use a temporary file even if the value is small enough for memory */
    struct value *value;
    struct buf *sums; /* receives record_sums(); may be NULL */
};
/* Gathers the bytes of an overlay, which is not empty, into one value in this process. */
struct op *flatten(struct op *parent, const struct flatten_args *args, job_done_fn *done,
                   void *arg);

#endif
