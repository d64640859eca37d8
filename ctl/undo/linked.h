/* linked.h - finds what has become of a file that had several names. Blocks. */
#ifndef KVFS_CTL_UNDO_LINKED_H
#define KVFS_CTL_UNDO_LINKED_H

#include "ctl/undo/pick.h"

/* Starts as {0}. */
struct linked_file {
    /* Live if the file still has a name, or has been brought back under its last one. */
    struct cut_row survivor;
    struct pick end; /* otherwise the removal that has its contents, or at least an obstacle */
};

/*
 * Replaces *out for the file with this number, whose home was at `home`. group: 0 if that is not
 * known. 0, or -errno with a text in past->err.
 */
int linked_file_find(struct past *h, struct span home, uint64_t number, uint64_t group,
                     struct linked_file *out);
void linked_file_fini(struct linked_file *f);

#endif
