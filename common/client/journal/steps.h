/* steps.h - the steps that the writer of a batch and a replay have in common. */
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
    NOT_JOURNALED,  /* a single change, which a quota may refuse */
    JUST_COMMITTED, /* the journal, which is the parent's key, held the set a moment ago */
    ONCE_COMMITTED, /* it may have been replayed since */
};

/* These are jobs (job.h). The first applies the changes that have no outcome yet. */
struct op *redo_apply(struct job *parent, const struct redo_set *set, enum commitment how);
/* Empties the parent's journal if it holds the batch *id. */
struct op *journal_clear(struct job *parent, uint64_t *id);

#endif
