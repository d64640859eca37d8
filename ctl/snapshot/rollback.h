/*
 * rollback.h - makes live names what they are in a snapshot or cut. Large values share their blocks
 * with it. Calls block, and return 0 or -errno with a text in the writer's error.
 */
#ifndef KVFS_CTL_SNAPSHOT_ROLLBACK_H
#define KVFS_CTL_SNAPSHOT_ROLLBACK_H

#include "ctl/base/progress.h"
#include "ctl/snapshot/differences.h"
#include "ctl/write/restorer.h"

/* It must stay in place until tree_writer_finish(). */
struct rollback {
    /* By their kind, the names that stay as they are because others have written them first. */
    uint64_t n_overtaken[N_DIFFERENCES];
    /* The rest is private. */
    struct comparison *compare;
    struct tree_writer *writer;
    struct progress *progress;
    struct restorer restorer;
};

/* Borrows its arguments. It adds the bytes that it stores to *progress. */
int rollback_init(struct rollback *r, struct comparison *compare, struct tree_writer *writer,
                  struct progress *progress);
void rollback_fini(struct rollback *r); /* accepts {0} */
/* Begins to undo the difference of a step of the comparison's plan. */
int rollback_apply(struct rollback *r, const struct step *s);

#endif
