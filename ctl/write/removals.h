/*
 * removals.h - the directories that the writer is to delete, each after its entries. So an
 * interruption leaves every remaining key its directories. One thread; no call blocks.
 */
#ifndef KVFS_CTL_WRITE_REMOVALS_H
#define KVFS_CTL_WRITE_REMOVALS_H

#include "ctl/write/key_writes.h"

enum doom {
    DOOM_LIVE,
    DOOM_SOFT_DELETED, /* already; a read deletes it once it is empty */
    DOOM_RESTORING,    /* it was saved as soft-deleted, and is to be that again */
    DOOM_SPARED,
};

struct doomed_dir {
    enum doom kind;
    struct buf dir;
    size_t depth;
    struct listed_state listed;
    change_end_fn *on_end;
    void *ctx;
};

/* {0} is empty. */
struct removals {
    struct buf all;
};

static inline size_t removals_count(const struct removals *r)
{
    return r->all.len / sizeof(struct doomed_dir);
}

static inline struct doomed_dir *removals_at(const struct removals *r, size_t i)
{
    return (struct doomed_dir *)(void *)r->all.data + i;
}

/* Takes the key, `listed` and the callback of the change. 0 or -ENOMEM. */
int removals_add(struct removals *r, enum doom kind, const struct key_change *c);
/* Keeps the directories above a key that stays. */
void removals_spare(struct removals *r, struct span key);
/*
 * Moves to *out, the deepest first, those that cannot hold this key or a later one. An empty key
 * is the end. 0 or -ENOMEM.
 */
int removals_take_passed(struct removals *r, struct span key, struct removals *out);
void removals_fini(struct removals *r);

#endif
