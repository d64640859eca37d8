/*
 * format1.h - what the rest of the client needs to know of a cluster that has not been upgraded. On
 * the client's thread; nothing here blocks.
 */
#ifndef KVFS_COMMON_CLIENT_FORMAT1_FORMAT1_H
#define KVFS_COMMON_CLIENT_FORMAT1_FORMAT1_H

#include "common/client/round/job.h"

/* True if the cluster may have nodes that know neither trees nor generations. */
bool format1_in_use(const struct client *c);
/* Takes the place of building a tree there: flatten(), or -EFBIG if no such node would take it. */
struct op *format1_expand(struct op *parent, const struct flatten_args *args, job_done_fn *done,
                          void *arg);
/* client_rename() there, which is not atomic. (rename_by_copy.c) */
struct op *format1_rename(struct client *c, const struct rename_args *args, write_done_fn *done,
                          void *arg);

#endif
