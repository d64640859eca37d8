/* move_key.h - renames a key for a caller that knows no directories. */
#ifndef KVFS_COMMON_CLIENT_KEYS_MOVE_KEY_H
#define KVFS_COMMON_CLIENT_KEYS_MOVE_KEY_H

#include "common/client/names/names.h"

struct move_key_args {
    struct rename_args rename; /* with check and edit, which may be called once more */
    struct inheritance *inherits;
};
/*
 * client_rename(), after making the target's missing directories where they would inherit
 * something (inherit.h), or the source's have rights (ceilings.h). The file keeps its own. Borrows
 * args until done(). A further error is HIDES_SYMLINK.
 */
struct op *client_move_key(struct client *c, const struct move_key_args *args, write_done_fn *done,
                           void *arg);

#endif
