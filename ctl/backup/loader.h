/*
 * loader.h - stores the members of an archive or an off-site backup as keys. One thread; calls
 * block, and return 0 or -errno with a text in load->err.
 */
#ifndef KVFS_CTL_BACKUP_LOADER_H
#define KVFS_CTL_BACKUP_LOADER_H

#include "ctl/backup/load.h"
#include "ctl/backup/upload.h"

struct loader;

int loader_new(struct load *load, struct loader **out); /* borrows *load, after load_prepare() */
/*
 * Reads the value if it is needed, and begins to store the member. If the value's source fails, the
 * key stays as it is, and further members may follow. A dry run accepts the value {0}.
 */
int loader_add(struct loader *l, const struct tar_member *m, struct value_source value);
/* In place of loader_add(), for a member whose key the caller has found to exist. */
int loader_skip(struct loader *l, const struct tar_member *m);
/* Waits for the writes. Returns their error, unless rc is one already. */
int loader_finish(struct loader *l, int rc);
/*
 * Comes after that and leftovers_finish(). Unless rc is an error, stores the databases whose logs
 * were deleted, and refuses those whose logs stay (waiting.h). Frees the loader; accepts NULL.
 */
int loader_close(struct loader *l, int rc);

#endif
