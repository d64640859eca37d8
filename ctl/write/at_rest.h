/*
 * at_rest.h - cuts and listings in which no directory is being renamed, so that each key is stored
 * under the name that they show. Calls wait for such renames, and complete abandoned ones. They
 * return 0 or -errno with a text in err; -EBUSY if renames keep getting in the way.
 */
#ifndef KVFS_CTL_WRITE_AT_REST_H
#define KVFS_CTL_WRITE_AT_REST_H

#include "common/cluster/cluster_cut.h"

/* Waits until no directory at or above the key or prefix is being renamed. */
int at_rest_await(struct cluster *cluster, struct span key, struct err *err);
/* As cluster_cut_open(). */
int at_rest_open_cut(struct cluster *cluster, struct span prefix, struct cut **out,
                     struct err *err);
/* As cluster_list(), which leaves the text in out->why. *out must own nothing. */
int at_rest_list(struct cluster *cluster, const struct list_args *args, struct list_result *out);

#endif
