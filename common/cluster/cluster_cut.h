/* cluster_cut.h - blocking wrappers for cut.h. Not for I/O threads; `why` explains an error. */
#ifndef KVFS_COMMON_CLUSTER_CLUSTER_CUT_H
#define KVFS_COMMON_CLUSTER_CLUSTER_CUT_H

#include "common/client/capture/capture.h"
#include "common/client/cut/cut.h"
#include "common/cluster/cluster.h"

int cluster_cut_open(struct cluster *c, struct span prefix, struct cut **out, struct err *why);
int cluster_cut_list(struct cluster *c, struct cut *cut, const struct cut_range *range,
                     struct cut_page *out, struct err *why);
int cluster_cut_scan(struct cluster *c, struct cut *cut, const struct cut_range *range,
                     struct cut_page *out, struct err *why);
/* Must precede cluster_stop(). Accepts NULL. */
void cluster_cut_close(struct cluster *c, struct cut *cut);
/* The blocking form of client_capture() (capture.h). */
int cluster_capture(struct cluster *c, struct capture_args *args, struct waiter *w,
                    struct err *why);

#endif
