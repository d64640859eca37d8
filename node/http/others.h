/*
 * others.h - a public file is read with the rights of "other": it must be readable, and each
 * directory from the public one down searchable. A key without a stored mode allows both. Pure.
 */
#ifndef KVFS_NODE_HTTP_OTHERS_H
#define KVFS_NODE_HTTP_OTHERS_H

#include "common/proto/record.h"

bool others_may_read(const struct record *file);     /* also true if it is not live */
bool others_may_search(const struct record *marker); /* likewise */

/*
 * Names the keys that decide access to a file. Anyone can ask for a path with thousands of
 * directories, so a long walk goes on only if the file exists.
 */
struct others_walk {
    enum { WALK_DIRECTORY, WALK_FILE, WALK_DEEP_DIRECTORY } state; /* what it has named last */
    size_t next; /* where to look for the next slash */
    unsigned n_directories;
};

/* dir_len: of the public directory's prefix. */
struct others_walk others_walk_begin(size_t dir_len);
/* Returns the next key, which is a part of the file's; empty at the end. */
struct span others_walk_next(struct others_walk *w, struct span file);

#endif
