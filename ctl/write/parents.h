/*
 * parents.h - stores the missing directories above a copy, as a node does (ceilings.h). They
 * inherit from the directory that they lie in, and admit nobody whom the source's keep out. Calls
 * block, and return 0 or -errno with a text in err.
 */
#ifndef KVFS_CTL_WRITE_PARENTS_H
#define KVFS_CTL_WRITE_PARENTS_H

#include "common/cluster/cluster.h"

/* For the key `to`, a copy of the directory `from`. is_implicit: that has no marker. */
int parents_make_for_copy(struct cluster *cluster, struct span from, bool is_implicit,
                          struct span to, struct err *err);
/*
 * Also makes `dir` itself, which gets the keys of a saved cluster or directory with this root;
 * NULL: that had no rights of its own. -EPERM: `dir` exists, and admits somebody whom it kept out.
 */
int parents_make_for_root(struct cluster *cluster, const struct record *root, struct span dir,
                          struct err *err);

#endif
