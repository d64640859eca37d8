/*
 * ancestry.h - the directories above the name that a walk has reached, and the rights that they had
 * when something in them was removed. One thread. Calls block, and return 0, the error of a
 * callback, or -errno with a text in past->err.
 */
#ifndef KVFS_CTL_UNDO_ANCESTRY_H
#define KVFS_CTL_UNDO_ANCESTRY_H

#include "ctl/undo/pick.h"

/* A directory above a name that is to be restored. All is borrowed. */
struct parent {
    struct span dir;
    const struct cut_row *live;  /* its marker in the target; NULL: there is none */
    const struct cut_row *saved; /* what it must get first; NULL: it stays as it is */
    bool is_substitute;          /* its own rights are lost */
};

/* The caller sets the first four, which are borrowed, and zeroes the others. */
struct ancestry {
    struct past *past;
    struct span into; /* which the target's names have in front */
    int (*visit)(void *ctx, const struct parent *p);
    void *ctx;
    struct buf path;   /* of the deepest level */
    struct buf levels; /* the outermost first */
};

/* These two take what the walk finds of a directory. */
int ancestry_note_removal(struct ancestry *a, const struct trash_event *e);
int ancestry_note_marker(struct ancestry *a, struct span dir, const struct cut_row *live);
/* Notes that the plan gives the directory this marker. */
int ancestry_note_planned(struct ancestry *a, struct span dir, const struct cut_row *saved);
/*
 * Visits the directories above a name that was removed at this time, each once, from the top.
 * Returns 1 instead if one of them now admits users whom it kept out then.
 */
int ancestry_prepare(struct ancestry *a, struct span name, uint64_t time_us);
void ancestry_fini(struct ancestry *a);

/* Sets *out to whether a directory admits nobody whom `old` has kept out. 0 or -ENOMEM. */
int marker_is_as_closed(const struct record *marker, const struct record *old, bool *out);

#endif
