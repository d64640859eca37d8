/*
 * reap.h - checks or drops many tombstones at once (docs/internals/repair.md, Dropping tombstones).
 */
#ifndef KVFS_COMMON_CLIENT_KEYS_REAP_H
#define KVFS_COMMON_CLIENT_KEYS_REAP_H

#include "common/client/names/names.h"

/* Later ones outweigh earlier ones. */
enum reap_verdict {
    REAP_HELD,    /* every replica has this very tombstone, or has now dropped it */
    REAP_ALONE,   /* some replica has another record or none */
    REAP_UNKNOWN, /* some replica did not tell */
};

struct reap_item {
    struct span key;
    struct ballot version;
    bool has_receipts;
    enum reap_verdict verdict; /* only those that are REAP_HELD are asked about */
};

struct reap_args {
    struct reap_item *items; /* in key order */
    size_t n;
    const struct layout *layout; /* stable; only responses of its epoch count */
    unsigned self;               /* a node that is known to hold them all */
    bool drops;                  /* first clear the sources of their receipts, then drop them */
    uint32_t timeout_ms;         /* of each request */
};
/* Sets the verdicts. *args is borrowed until done(). After -EINTR or -ENOMEM they mean nothing. */
struct op *client_reap(struct client *c, struct reap_args *args, op_done_fn *done, void *arg);

#endif
