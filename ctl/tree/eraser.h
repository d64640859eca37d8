/*
 * eraser.h - deletes the keys of a cut, a page at a time, and each directory after its entries. A
 * file that has changed since the cut stays, and so do the directories above it. One thread. Memory
 * does not grow with the tree, apart from hard links.
 */
#ifndef KVFS_CTL_TREE_ERASER_H
#define KVFS_CTL_TREE_ERASER_H

#include "common/cluster/cluster_cut.h"
#include "ctl/archive/link_table.h"
#include "ctl/backup/deleter.h"
#include "ctl/base/progress.h"

/* Only n_left is public. It must stay in place. */
struct eraser {
    uint64_t n_left; /* files that stay; the first ones are named on stderr */
    struct cluster *cluster;
    struct progress *progress;
    struct err *err;
    const struct cut_row *next_file; /* in the page; no earlier one awaits its result */
    struct buf directories;          /* that are not deleted yet, in order of name */
    struct link_table counted;
    struct deleter deleter;
};

/* Borrows its arguments. It counts what it has deleted in *progress. */
void eraser_init(struct eraser *e, struct cluster *cluster, struct progress *progress,
                 struct err *err);
/* Takes each page of cut_list() in turn. Blocks. 0, or -errno with a text in err. */
int eraser_take(struct eraser *e, const struct cut_page *page);
void eraser_fini(struct eraser *e);

#endif
