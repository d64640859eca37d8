/*
 * differences.h - compares the live files of a cut with saved ones, name by name. Blocks.
 *
 * Only the names below the prefix count. A name is unchanged if it has the same contents, and is
 * linked to the same of those names. The directories above the prefix count if they are missing.
 */
#ifndef KVFS_CTL_SNAPSHOT_DIFFERENCES_H
#define KVFS_CTL_SNAPSHOT_DIFFERENCES_H

#include "common/cluster/cluster_cut.h"
#include "ctl/archive/link_table.h"
#include "ctl/backup/selection.h"
#include "ctl/write/plan.h"

struct comparison {
    struct cluster *cluster;
    struct cut *cut; /* of the target, unless ... */
    bool is_target_empty;
    struct cut *saved_cut;  /* may be the same */
    uint64_t number;        /* of the snapshot; 0: the saved files are the live ones of that cut */
    struct span prefix;     /* of the saved names */
    struct span from, into; /* a live name has the latter where its saved one has the former */
    struct buf target;      /* the prefix of the live names: see differences_aim() */
    /* Of the names without `from`. It may leave out some of those below the prefix. */
    struct key_selection selection;
    bool keeps_live;                                    /* no pair is DIFF_EXTRA or DIFF_CHANGED */
    int (*visit)(void *ctx, const struct name_pair *p); /* in order of name; an error ends it */
    void *ctx;
    /*
     * The visit matches linked files of both sides, by the first name under which they are
     * equal. These have that name by the group of each side's file. They start as {0}.
     */
    struct link_table saved_files, live_files;
    struct cut_page above;    /* the snapshot's markers of the missing directories */
    struct cut_page existing; /* with `into`: those of the others */
    struct cut_page root;     /* the snapshot's root, if that had rights of its own */
    uint64_t n_saved;         /* selected names that the saved side has */
    struct buf name;          /* of the pair being visited */
};

/* Sets c->target. Call it first. 0, -ENAMETOOLONG or -ENOMEM. */
int differences_aim(struct comparison *c, struct err *err);
/* Call it once. 0, the error of a visit, or -errno with a text in err. */
int differences_visit(struct comparison *c, struct err *err);
/* Fills in c->above, and with `into` the next two. Call it once, before the visit. */
int differences_find_above(struct comparison *c, struct err *err);
/* Sets *out to whether the saved files include a directory with the name of this saved file. */
int differences_is_shadowed(const struct comparison *c, const struct cut_row *saved, bool *out,
                            struct err *err);
/* Sets *out to whether a pair's rows, which have one size and are not empty, have equal values. */
int differences_same_value(struct cluster *cluster, const struct name_pair *p, bool *out,
                           struct err *err);
/* Returns when the live key of this record is to expire. A copy does not, as with cp. */
static inline int64_t differences_expiry(const struct comparison *c, const struct record *saved)
{
    return c->number != 0 ? saved->expires_ns : 0;
}
/* Closes the cuts, and sets them to NULL. */
void differences_close(struct comparison *c);
void comparison_fini(struct comparison *c); /* calls that too */

#endif
