/*
 * unfinished.h - the top directory of a copy that is under way, or was interrupted. It has no
 * permissions, and a hidden attribute that names the source. Whoever gives it permissions makes it
 * an ordinary directory, which no copy touches again.
 *
 * Each attempt gives it a new inode number, and may finish it only while it has that. Calls block,
 * and return 0 or -errno with a text in err.
 */
#ifndef KVFS_CTL_TREE_UNFINISHED_H
#define KVFS_CTL_TREE_UNFINISHED_H

#include "ctl/write/tree_writer.h"

/* The caller sets the first four, which are borrowed, and zeroes the others. */
struct unfinished {
    struct cluster *cluster;
    struct span source, target;
    struct tree_writer *writer;
    uint64_t number; /* of the directory, as last seen or written; 0: there is none */
};

/* True if this marker is of such a directory. Does not block. */
bool unfinished_is(const struct record *marker);
/* Sets u->number if an attempt has left the target. -EEXIST: anything else is in its place. */
int unfinished_find(struct unfinished *u, struct err *err);
/* Creates the directory, or takes it over. -EBUSY: somebody else was first. */
int unfinished_begin(struct unfinished *u, struct err *err);
/* Gives it all that the source's marker has; NULL: that has none. -EBUSY: it was taken over. */
int unfinished_end(const struct unfinished *u, const struct cut_row *marker, struct err *err);

#endif
