/* copy.h - gives a key the value of another. The replicas share the blocks that they have. */
#ifndef KVFS_COMMON_CLIENT_KEYS_COPY_H
#define KVFS_COMMON_CLIENT_KEYS_COPY_H

#include "common/client/names/names.h"

struct key_copy_args {
    struct span from, to;
    uint64_t offset, length; /* the part of the source; READ_ALL: up to its end */
    /*
     * An edit_fn for `to` that also checks the source, which is live. *next starts out as for any
     * edit, but without an expiry. The client supplies the value and the ceilings.
     */
    int (*edit)(void *ctx, const struct record *source, const struct record *target,
                struct draft *next);
    void *ctx;
    const struct scope *scope;        /* as in read_args */
    const struct scope *source_scope; /* NULL: the same */
    uint32_t timeout_ms;              /* of each read and write; 0: the client's */
};
/*
 * Waits for the moves of directories above either key (check.h).
 * Reads the source, and then writes the target: two atomic steps, or one if the keys are the same.
 * args is borrowed until done(), which gets the result of the write without its reports. Further
 * errors: -ENOENT (no source), -ERANGE (the part is not within it). Both steps have `as_keys`.
 */
struct op *client_copy(struct client *c, const struct key_copy_args *args, write_done_fn *done,
                       void *arg);

#endif
