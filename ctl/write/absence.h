/* absence.h - why a path names no directory. Calls block. */
#ifndef KVFS_CTL_WRITE_ABSENCE_H
#define KVFS_CTL_WRITE_ABSENCE_H

#include "common/cluster/cluster.h"

/* Returns -ENOENT, or an error of the cluster, with the cause in err. */
int absence_explain(struct cluster *cluster, struct span dir, struct err *err);
/* Returns 0 if there is a file or directory of this name, and else as above. */
int absence_check(struct cluster *cluster, struct span path, struct err *err);

#endif
