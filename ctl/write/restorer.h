/*
 * restorer.h - gives names their saved files, through the tree writer. One thread. Calls block, and
 * return 0 or -errno.
 *
 * A restored file gets a new inode number, since the old one may still be in use. Of the names of a
 * linked file, one gets the value if none has it, and the others are linked to it. That name is its
 * *anchor*.
 */
#ifndef KVFS_CTL_WRITE_RESTORER_H
#define KVFS_CTL_WRITE_RESTORER_H

#include "common/base/id_map.h"
#include "ctl/archive/link_table.h"
#include "ctl/write/tree_writer.h"

/* The fields are private. */
struct restorer {
    struct tree_writer *writer;
    struct link_table *anchors;
    bool deletes_names;
    uint64_t seed;
    struct id_map n_failed; /* by group: the anchors that could not be stored */
    struct id_map files;    /* the number of each anchor's file, if that is known */
};

/*
 * Borrows the pointers. anchors: by the group of a saved file, a name that has it already.
 * deletes_names: the plan may delete other names of an anchor's file.
 */
int restorer_init(struct restorer *r, struct tree_writer *writer, struct link_table *anchors,
                  bool deletes_names);
void restorer_fini(struct restorer *r); /* accepts {0} */
/* Adds an anchor whose file has this number, unless the group has one. */
int restorer_add_anchor(struct restorer *r, uint64_t group, struct span name, uint64_t file);
/*
 * Completes a change from the step, and begins it. The caller has set its kind, conditions and
 * callback, and rec.expires_ns. A saved alias stands for a link to the live file that it names.
 */
int restorer_add(struct restorer *r, const struct step *s, struct key_change c);
/* Call from on_end() for a change that has stored nothing. The file's next name is then tried. */
int restorer_note_failure(struct restorer *r, const struct key_change *c);

#endif
