/* format1.h - renames in a cluster that has not been upgraded, and so knows no intents. */
#ifndef KVFS_COMMON_CLIENT_FORMAT1_FORMAT1_H
#define KVFS_COMMON_CLIENT_FORMAT1_FORMAT1_H

#include "common/client/link/link.h"

/* Copies the file, and then deletes its old name. (rename_by_copy.c) */
struct op *format1_rename(struct client *c, const struct rename_args *args, write_done_fn *done,
                          void *arg);

/*
 * Writes args[0], and then args[1] once the first is stored. The second prepares in the meantime,
 * which saves a round trip over two separate writes. args and their keys are borrowed until done().
 * If the first fails, res[1] has an error, and is certain. (write_then.c)
 */
typedef void write_then_done_fn(void *arg, struct write_result res[2]);
struct op *client_write_then(struct client *c, const struct write_args args[2],
                             write_then_done_fn *done, void *arg);

#endif
