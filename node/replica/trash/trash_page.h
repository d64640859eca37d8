/* trash_page.h - the rows of a response to TRASH (docs/internals/formats.md). */
#ifndef KVFS_NODE_REPLICA_TRASH_TRASH_PAGE_H
#define KVFS_NODE_REPLICA_TRASH_TRASH_PAGE_H

#include "common/proto/scope.h"
#include "common/ring/layout.h"
#include "node/replica/trash/retention.h"

/* All is borrowed. */
struct trash_page_args {
    struct store *store;
    struct retention *retention;
    const struct layout *layout;
    unsigned self;
    const struct message *request;
    const struct scope *scope; /* NULL: unrestricted */
};

/* Starts as {0}. The caller finishes both buffers. */
struct trash_page {
    struct buf rows;
    uint32_t n_rows;
    struct buf next;    /* the position up to which it is complete; empty: the end */
    uint64_t begins_us; /* of what this token may see here; 0: the cluster has no trash yet */
    uint64_t room;      /* the largest contents that this node would keep now */
    bool hides_homes;   /* see trash_reach */
};

/* Walks some thousand keys at most. Blocks on the disk. 0 or -errno. */
int trash_page_make(const struct trash_page_args *a, struct trash_page *out);

#endif
