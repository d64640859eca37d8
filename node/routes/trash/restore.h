/*
 * restore.h - makes a kept version the present one of its key, with its old mode, owner and
 * attributes. Nobody may be able to read it who could not before. So directories above it that were
 * removed return with their rights, and it is refused below one that may admit more than it did.
 */
#ifndef KVFS_NODE_ROUTES_TRASH_RESTORE_H
#define KVFS_NODE_ROUTES_TRASH_RESTORE_H

#include "common/client/names/inherit.h"
#include "node/routes/trash/versions.h"

struct restore_args {
    struct span key;
    struct kept_version *version; /* whose id is chosen */
    const struct scope *scope;
    struct inheritance *inheritance;
    struct authorship by;
    /* Sees the key's present record, on each try. Returns 0, or the error that ends the write. */
    int (*check)(struct restore_args *args, const struct record *present);
    struct write_result result; /* out, unless it ends before the write; the caller finishes it */
};

/*
 * An operation as in core.h, whose ctx is a restore_args. Ends with 0 once there is a result.
 * -ENOENT: the version is not kept. -EPERM: it might become readable by others, as `why` explains.
 * The result may have these, too.
 */
cluster_start_fn client_restore_version;

#endif
