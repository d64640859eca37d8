/*
 * ops_parked.h - a request that was read in an outage, and waits for a thread (see pump.h).
 *
 * No handler has started it. It counts as a call under way, so .kvfs/status lists it, and a signal,
 * a shutdown or the limit of a hard mount stops it. One thread at a time may use a request.
 */
#ifndef KVFS_FS_OPS_OPS_PARKED_H
#define KVFS_FS_OPS_OPS_PARKED_H

#include <semaphore.h>

#include "fs/ops/ops.h"
#include "fs/ops/ops_log.h"

struct parked_request {
    struct list link;
    struct logged_request *logged; /* borrowed */
    size_t memory;                 /* its share of MEMORY_PARKED */

    /* Private: */
    struct blob *rest; /* what does not fit the cell, or NULL */
    struct caller who;
    sem_t *stopped;
    bool may_fail, is_signalled;
};

static inline struct parked_request *parked_at(struct list *link)
{
    return container_of(link, struct parked_request, link);
}

/* True if the request is worth trying without the cluster, and can be repeated if that fails. */
bool request_may_be_local(struct mount *m, const struct request_cell *request);

/*
 * True if serving the request may take more memory than an inline value does. Every READ counts, so
 * that none passes an earlier one, which pump_await_lower_reads() would not see.
 */
bool request_is_large(const struct request_cell *request);

/*
 * Copies the request, of which `buffer` has all but the cell's part, at its own offset. may_spool:
 * prefer a temporary file, which blocks on the disk. NULL: out of memory.
 */
struct parked_request *parked_new(struct mount *m, struct logged_request *logged,
                                  const char *buffer, bool may_spool);
/* Begins the wait. `stopped` is posted when parked_is_stopped() becomes true. */
void parked_begin(struct mount *m, struct parked_request *r, sem_t *stopped);
void parked_signalled(struct parked_request *r); /* the kernel has reported a signal */
bool parked_is_stopped(const struct parked_request *r);
/* Answers a stopped request with its error. Takes the lock of a file. */
void parked_fail(struct mount *m, const struct request_log *log, const struct parked_request *r);
/* Copies the request back to a buffer like that of parked_new(). May block on the disk. */
void parked_restore(const struct parked_request *r, char *buffer);
void parked_free(struct parked_request *r); /* after parked_begin() */

#endif
