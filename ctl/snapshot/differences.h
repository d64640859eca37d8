/* differences.h - compares the live files of a cut with a snapshot in it, name by name. Blocks. */
#ifndef KVFS_CTL_SNAPSHOT_DIFFERENCES_H
#define KVFS_CTL_SNAPSHOT_DIFFERENCES_H

#include "common/cluster/cluster_cut.h"

enum difference { DIFF_NONE, DIFF_MISSING, DIFF_CHANGED, DIFF_EXTRA, N_DIFFERENCES };

/* All is borrowed during the visit. */
struct name_pair {
    enum difference difference;
    struct span name;
    const struct cut_row *live, *saved; /* NULL: that side lacks the name */
    bool same_file;                     /* by its inode number, whatever has changed */
};

struct comparison_args {
    struct cluster *cluster;
    struct cut *cut;
    uint64_t number; /* of the snapshot */
    struct span prefix;
    int (*visit)(void *ctx, const struct name_pair *p); /* in order of name; an error ends it */
    void *ctx;
};
/* 0, the error of a visit, or -errno with a text in err. */
int differences_visit(const struct comparison_args *args, struct err *err);

#endif
