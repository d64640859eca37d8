/* steps.h - the steps of storing a batch, and of replaying it. */
#ifndef KVFS_COMMON_CLIENT_JOURNAL_STEPS_H
#define KVFS_COMMON_CLIENT_JOURNAL_STEPS_H

#include "common/client/journal/redo.h"
#include "common/client/round/job.h"

/* The record of a journal names its batch in rdev. */
static inline bool journal_holds(const struct record *journal, uint64_t id)
{
    return record_is_live(journal) && journal->rdev == id;
}

enum commitment {
    SINGLE,         /* one change without a journal, which a quota may refuse */
    SINGLE_AGAIN,   /* the same, after a try that may have stored it */
    JUST_COMMITTED, /* the journal, which is the parent's key, held the set a moment ago */
    ONCE_COMMITTED, /* it may have been replayed since */
};

static inline bool is_journaled(enum commitment how)
{
    return how >= JUST_COMMITTED;
}

/* These are jobs (job.h). The first ends with -EDQUOT if the batch would overrun a quota. */
struct op *journal_admit(struct job *parent, const struct journal_batch *batch);
/* Applies the changes that have no outcome yet. */
struct op *redo_apply(struct job *parent, const struct redo_set *set, enum commitment how);
/* Empties the parent's journal if it holds the batch *id. */
struct op *journal_clear(struct job *parent, uint64_t *id);

#endif
