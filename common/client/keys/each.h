/* each.h - writes each of many keys, a bounded number at a time. For the client's own jobs. */
#ifndef KVFS_COMMON_CLIENT_KEYS_EACH_H
#define KVFS_COMMON_CLIENT_KEYS_EACH_H

#include "common/client/names/names.h"

struct each_args {
    struct span keys; /* each as by buf_bytes16(); borrowed until done() */
    /* Starts the write of one key. They start in the order of the list. */
    struct op *(*start)(struct client *c, void *ctx, struct span key, write_done_fn *done,
                        void *arg);
    /* Takes its result. False: start no further write. */
    bool (*ended)(struct client *c, void *ctx, struct span key, const struct write_result *res);
    void *ctx;
};
/* Ends when the writes that were started have, whatever their results. -EINTR, -ENOMEM. */
struct op *write_each(struct client *c, const struct each_args *args, op_done_fn *done, void *arg);

#endif
