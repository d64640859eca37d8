/*
 * ceilings.h - keeps the directories that a copy or move creates as closed as those of its source
 * (rights.h). The two paths are matched from the bottom, as after the rename of a directory.
 */
#ifndef KVFS_COMMON_CLIENT_NAMES_CEILINGS_H
#define KVFS_COMMON_CLIENT_NAMES_CEILINGS_H

#include "common/client/names/names.h"

struct ceilings_args {
    struct span from, to;
    struct buf *ceilings;
    bool is_implicit; /* the source is a directory without a marker */
};

/*
 * Appends the ceilings of the source's directories. The spans and *ceilings are borrowed until
 * done(). Ends with 0, the error of a read or of client_check_moves(), or -ENOENT if the move of a
 * directory has taken the source away.
 */
struct op *ceilings_read_dirs(struct client *c, const struct ceilings_args *args, op_done_fn *done,
                              void *arg);
/*
 * Stores the missing directories above the parent's key, from the top, and leaves in *ceilings what
 * still limits the key. Ends like inherit_find(), which must follow.
 */
struct op *ceilings_make_dirs(struct op *parent, struct buf *ceilings, op_done_fn *done, void *arg);
/* The same for args->to, for a client that gives that key its rights itself. */
struct op *ceilings_make_dirs_above(struct client *c, const struct ceilings_args *args,
                                    op_done_fn *done, void *arg);

#endif
