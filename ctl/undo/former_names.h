/*
 * former_names.h - finds the name that a file had before a rename put it in another's place. One
 * thread. Memory: see link_table.h, for each rename into the path during the chosen runs.
 */
#ifndef KVFS_CTL_UNDO_FORMER_NAMES_H
#define KVFS_CTL_UNDO_FORMER_NAMES_H

#include "ctl/archive/link_table.h"
#include "ctl/undo/choice.h"
#include "ctl/undo/past.h"
#include "ctl/write/known_keys.h"

/* The caller sets the first two, which are borrowed, and zeroes the others. */
struct former_names {
    struct past *past;
    const struct choice *choice;
    enum { SEARCHED_NOTHING, SEARCHED_NEARBY, SEARCHED_ALL } searched;
    struct link_table renames;
    struct id_map selected; /* by hash, the former names that get a file of their own back */
};

/*
 * For a file that has taken `name` at this time. Sets *out to its former name if that is free, and
 * otherwise to nothing; it is valid until the next call. Blocks. 0, or -errno with a text in
 * past->err.
 */
int former_name_find(struct former_names *f, struct known_keys *keys, struct span name,
                     uint64_t file, uint64_t time_us, struct span *out);
void former_names_fini(struct former_names *f);

#endif
