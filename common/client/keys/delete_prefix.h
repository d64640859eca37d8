/* delete_prefix.h - deletes the keys of one page of a listing. */
#ifndef KVFS_COMMON_CLIENT_KEYS_DELETE_PREFIX_H
#define KVFS_COMMON_CLIENT_KEYS_DELETE_PREFIX_H

#include "common/client/names/names.h"

struct prefix_deletion {
    struct list_args list; /* the page; without a delimiter */
    struct authorship by;  /* as in a draft */
    /* Results. The caller zeroes them before, and finishes `next`. */
    bool listed;        /* until then nothing is written */
    uint64_t n_deleted; /* also after an error, which may have deleted more */
    bool more;
    struct buf next; /* if more: start_after of the next page */
};
/*
 * Lists as client_list_at_rest() does. Each key is deleted by a write of its own, with `as_keys`.
 * None begins after the first that fails, whose key `why` names, and few after half of the client's
 * timeout. *d is borrowed until done().
 */
struct op *client_delete_prefix(struct client *c, struct prefix_deletion *d, op_done_fn *done,
                                void *arg);

#endif
