/* steps.h - the steps of storing a batch, and of replaying it. */
#ifndef KVFS_COMMON_CLIENT_JOURNAL_STEPS_H
#define KVFS_COMMON_CLIENT_JOURNAL_STEPS_H

#include <errno.h>

#include "common/base/id_map.h"
#include "common/client/journal/redo.h"
#include "common/client/round/job.h"

/* The record of a journal names its batch in rdev. */
static inline bool journal_holds(const struct record *journal, uint64_t id)
{
    return record_is_live(journal) && journal->rdev == id;
}

enum commitment {
    SINGLE,         /* one change without a journal */
    SINGLE_AGAIN,   /* the same, after a try that may have stored it */
    JUST_COMMITTED, /* the journal, which is the parent's key, held the set a moment ago */
    ONCE_COMMITTED, /* it may have been replayed since */
};

static inline bool is_journaled(enum commitment how)
{
    return how >= JUST_COMMITTED;
}

/* Withdraws the pending mutations that may rely on lost data. 0 or -ENOMEM. */
int journal_withdraw(struct journal_batch *batch);

/* The rest are jobs (job.h). */

/* Seals the names that an uncommitted batch creates, and renames whatever occupies them. */
struct op *journal_vacate(struct job *parent, struct journal_batch *batch);
/* Marks the pending mutations whose data is gone as MUTATION_LOST. -EIO: there are none. */
struct op *journal_find_lost(struct job *parent, struct journal_batch *batch);
/*
 * Applies the changes that have no outcome yet. done() gets the parent. -ENODATA: it has stopped at
 * one that is now MUTATION_LOST.
 */
struct op *redo_apply(struct job *parent, const struct redo_set *set, enum commitment how,
                      op_done_fn *done);
/* Empties the parent's journal if it holds the batch *id. */
struct op *journal_clear(struct job *parent, uint64_t *id);

/* True if a step that has failed with err is to be repeated, now from the nodes' reserve. */
static inline bool journal_turns_to_reserve(struct job *job, int err)
{
    if (err != -ENOSPC || job->op.reserve == RESERVE_FOR_BATCH)
        return false;
    job->op.reserve = RESERVE_FOR_BATCH;
    return true;
}

#endif
